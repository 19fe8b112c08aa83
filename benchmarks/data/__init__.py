"""Generators for the benchmarks' input data."""
