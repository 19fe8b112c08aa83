"""The operations that a task runs on its own items."""
