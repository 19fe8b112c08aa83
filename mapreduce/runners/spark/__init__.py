"""Runs a job on Apache Spark. Start with `runner`; `tasks` is what runs on Spark's executors."""
