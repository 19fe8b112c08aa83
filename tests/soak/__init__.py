"""`make soak` runs a small cluster under load and faults for an hour, to detect resource leaks.

`cluster.py` starts the servers and samples their resource usage, and `faults.py` schedules faults.
`load.py` generates load and checks the results. `growth.py` looks for leaks in the samples, and
`report.py` formats them.
"""
