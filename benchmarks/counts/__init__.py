"""Compares what jobs cost with the last release, in counts that don't depend on the machine's load.

Start with `compare`. It runs `workloads` once with each version, while `probes` counts.
"""
