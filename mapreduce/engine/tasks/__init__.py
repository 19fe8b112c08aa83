"""One attempt at a task, from input to output."""
