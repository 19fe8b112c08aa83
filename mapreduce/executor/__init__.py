"""Runs task attempts in child processes, and connects the engine's tasks to the features.

Read `executor` first, which is the parent's side. `child` is the child's side, and `handlers`
contains the function for each kind of task.
"""
