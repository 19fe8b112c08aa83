"""Turns the state of jobs and servers into text, tables and pictures."""
