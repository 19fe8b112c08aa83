"""Runs attempts in child processes. Here the engine's tasks meet the features.

`executor` is the parent's side, `child` the child's, and `handlers` has each kind of task.
"""
