"""The scheduler: a state machine without I/O."""
