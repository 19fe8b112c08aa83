"""The ways to run a job: on this machine, on our cluster, or on Spark. All write the same bytes."""
