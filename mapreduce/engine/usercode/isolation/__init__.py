"""Gives each task the same initial state, although many tasks share a process."""
