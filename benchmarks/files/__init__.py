"""Benchmarks of files and of the S3 gateway. The results are in files.md."""
