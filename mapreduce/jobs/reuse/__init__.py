"""Reuse: a run takes finished tasks from a cache instead of running them again (docs/reuse.md).

reuser        the procedures that a run's lifecycle calls: they take tasks, and save them
lookup        which subjobs and tasks the cache has
ingredients   what the fingerprints of tasks and of whole subjobs consist of
versions      what tells one content of an input file from another
contract      what a cache does; there is one in a local folder, and one in a cluster's store
requests      what reuse asks of a run's driver
effects       entries and records, between a cache and a run
reasons, report, preview
              what users read: why tasks run again, what was reused, and a dry run
"""
