"""Giving each task the same initial state in a shared process.

Read `taskcode.py` first, then `codestate.py` and `loads.py`.
"""
