"""The data on one node: its copies, their indexes, and which partitions are complete.

Read `replica.py` first.
"""
