"""`mapreduce cluster`: a cluster for the length of one command, on the hosts of a Slurm job.

srun starts the same program for each of its tasks. We call these *members*, as jobs have tasks too.
They talk through a folder on the shared disk (`meeting`), agree on a cluster.ini (`layout`), and
run their `servers`. The first member also runs the command. Begin to read in `member`;
`mapreduce.runners.cluster.allocation` is the side of the command's jobs.
"""
