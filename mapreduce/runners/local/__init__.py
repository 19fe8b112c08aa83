"""Runs a job on this machine.

Start with `runner`, which uses child processes. `inline` runs tasks in the calling process.
"""
