"""The reuse cache in a local folder, for runs on one machine. Read `cache.py` first."""
