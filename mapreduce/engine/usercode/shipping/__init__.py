"""Packs the user's code, modules and side files, and loads them where tasks run."""
