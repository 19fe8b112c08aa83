"""Runs a job on this machine: in child processes (`runner`) or in this one (`inline`)."""
