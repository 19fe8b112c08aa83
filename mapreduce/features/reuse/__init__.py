"""Reuse: a run takes finished tasks from a cache instead of running them (docs/guides/reuse.md).

reuser        the hooks that a run's lifecycle calls: they take tasks, and save them
lookup        which subjobs and tasks the cache has
ingredients   what the fingerprints of tasks and of whole subjobs consist of
versions      what tells one content of an input file from another
reads         what tasks have read besides their input, and whether that has changed
code          how a task's process takes the fingerprints of the job's code
contract      what a cache does
local, cluster
              the cache in a local folder, and the one in a cluster's store
requests      what reuse asks of a run's driver
effects       entries and records, between a cache and a run
reasons, report, preview
              what users read: why tasks run again, what was reused, and a dry run
"""
