"""A node's knowledge of its cluster: the members, their partitions, and which are up.

Read `view.py` first, then `gossip.py`.
"""
