"""Skipping bad records (section 4.6 of the MapReduce paper).

search       finds the records that make a task fail
selection    lets an attempt process only some of its records
"""
