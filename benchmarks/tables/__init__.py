"""Benchmarks of queries on tables. The results are in tables.md."""
