"""The commands that set up, start, stop and watch the servers of a cluster."""
