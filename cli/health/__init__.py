"""The cluster's problems, as `mapreduce health`, the status commands and the dashboard show them.

`observation` asks the servers. `diagnosis` turns their answers into one list of problems.
"""
