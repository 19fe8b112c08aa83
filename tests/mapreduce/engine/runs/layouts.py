"""A minimal task layout for tests of a run's lifecycle."""

from mapreduce.data.inputs import Split
from mapreduce.engine.runs.subjob import TaskLayout

ONE_TASK = TaskLayout([Split(())])
