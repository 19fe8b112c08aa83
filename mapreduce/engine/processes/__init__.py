"""Processes on this machine: their limits, sandboxes and folders; measuring and killing them."""
