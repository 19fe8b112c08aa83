"""A minimal task layout for tests of a run's lifecycle."""

from mapreduce.data.inputs import Split
from mapreduce.engine.runs.subjob import Layout

ONE_TASK = Layout([Split(())])
