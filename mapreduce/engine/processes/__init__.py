"""Operating system support for task processes: limits, sandboxes, measuring and killing.

Read `launched` first for a process's life cycle, then `worker_limits` for its limits.
"""
