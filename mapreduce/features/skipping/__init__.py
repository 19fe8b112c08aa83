"""Skipping bad records (section 4.6 of the MapReduce paper).

search         finds the records that make a task fail; start here
selection      describes a task that processes only some of its records
record_ranges  filters the records while such a task runs
"""
