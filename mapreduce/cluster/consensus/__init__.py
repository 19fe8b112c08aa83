"""Raft between the masters: it elects the leader and makes decisions final."""
