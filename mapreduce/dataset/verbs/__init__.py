"""The `Dataset` operations that run within a single task. Start with `functions`."""
