#!/bin/bash
# Runs a script on all hosts, and continues it after a requeue: sbatch job.sbatch job.py
#SBATCH --nodes=4
#SBATCH --ntasks-per-node=1
#SBATCH --cpus-per-task=16
#SBATCH --time=2:00:00
#SBATCH --requeue
#SBATCH --open-mode=append
# The jobs of an array run at the same time, so each needs a folder of its own.
kept=kept-work${SLURM_ARRAY_TASK_ID:+-$SLURM_ARRAY_TASK_ID}
# Some releases of srun don't inherit --cpus-per-task.
srun --cpus-per-task="$SLURM_CPUS_PER_TASK" mapreduce cluster --keep "$kept" -- python "$@"
