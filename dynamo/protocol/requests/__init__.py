"""How a node coordinates clients' puts, gets and listings.

Read `coordinator.py` first, then `put.py`, `get.py` and `quorum.py`.
"""
