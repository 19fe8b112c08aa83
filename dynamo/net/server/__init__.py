"""A node as a process: its driver, the calls that it serves, and its metrics."""
