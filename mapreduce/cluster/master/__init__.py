"""The master. Start reading at `dispatcher`, which drives the scheduler and the runs of jobs."""
