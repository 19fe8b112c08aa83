"""Programs that the benchmarks run as separate processes.

The usual arguments are a workload name, an output folder that does not exist yet, and the input
files. A program that implements only one workload takes no workload name.
"""
