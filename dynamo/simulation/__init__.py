"""A deterministic simulation that runs the store's real nodes and routers under injected faults.

The network, disks, clocks and calling programs are simulated, and all randomness comes from one
seed. Read `run.py` first: it builds a `World` from a `Plan`, runs the workload, and checks the
results.
"""
