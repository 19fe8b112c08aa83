"""Runs and watches jobs on a cluster from a Python program. Start with `client`."""
