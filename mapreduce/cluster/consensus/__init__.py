"""Raft consensus among the masters, which elects their leader and makes its decisions final.

Read `election.py` first: it is the interface that a master uses. The other modules adapt the
library pysyncobj, and replace its log and its network transport.
"""
