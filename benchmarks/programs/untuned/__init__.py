"""Ten pipelines that were written from the manual alone, each with a handwritten twin.

Each runs as a script: `python NAME.py ours|by_hand OUTPUT INPUT...`. `jobs.py` contains the same
pipelines as a job file, and `on_cluster.py` runs them on a cluster.
"""
