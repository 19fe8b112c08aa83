#!/bin/bash
# Adds twenty workers to a standing cluster: sbatch workers.sbatch MASTER_ADDRESS
#SBATCH --job-name=mapreduce-worker
#SBATCH --array=1-20
#SBATCH --cpus-per-task=8
#SBATCH --time=2:00:00
#SBATCH --signal=B:TERM@30
export DYNAMO_KEY=$HOME/server.key
# exec lets the worker receive the signal before the time limit, and hand back its tasks.
exec mapreduce worker "slurm-$SLURM_JOB_ID" --join "$1" --slots "$SLURM_CPUS_PER_TASK" --idle-exit 300
