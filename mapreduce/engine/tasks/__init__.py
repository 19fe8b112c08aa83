"""Runs one attempt at a map or reduce task, from input to output. Read `attempts` first."""
