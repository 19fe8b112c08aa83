"""Runs the job of a dataset, and returns its items. Start with `actions`."""
