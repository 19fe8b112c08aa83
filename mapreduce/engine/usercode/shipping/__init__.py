"""Packing the user's code, modules and side files, and loading them where tasks run.

Read `pickling.py` and then `loading.py`.
"""
