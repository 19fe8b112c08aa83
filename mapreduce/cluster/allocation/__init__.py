"""`mapreduce cluster`, which runs one command with a temporary cluster on a Slurm job's hosts.

srun starts the same program once for each Slurm task. These processes are called *members*, to
distinguish them from MapReduce tasks, and are numbered by *rank*. They communicate through a
folder on the shared disk (`rendezvous`), agree on a cluster.ini (`layout`), and run their
`servers`. Rank 0 also runs the user's command.

Read `member.py` first. The command's jobs use `mapreduce.runners.cluster.allocation`.
"""
