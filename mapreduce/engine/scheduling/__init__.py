"""The scheduler, a state machine without I/O that assigns tasks to workers.

Read `scheduler.py` first. In this package a "job" is a subjob: one step of a run, for example.
"""
