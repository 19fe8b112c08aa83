"""Benchmarks of files, S3 and slow links. The results are in files.md."""
