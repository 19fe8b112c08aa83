"""Runs a job on Apache Spark."""
