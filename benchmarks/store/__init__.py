"""Benchmarks of the key-value store. The results are in store.md and scale.md."""
