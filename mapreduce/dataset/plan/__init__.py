"""A dataset's graph and its compilation to a job's steps. Read `nodes`, then `compiler`."""
