"""Drivers for the servers that the benchmarks compare with, such as etcd and Garage."""
