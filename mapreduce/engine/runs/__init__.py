"""A run of a job as a state machine: from its first split to the commit of its output.

Start reading at `lifecycle`. `tracker` connects the runs with the scheduler.
"""
