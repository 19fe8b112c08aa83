"""Background work that brings replicas back into agreement and removes obsolete data.

Read `hinted_handoff.py` first, then `antientropy.py` and `exchange.py`.
"""
