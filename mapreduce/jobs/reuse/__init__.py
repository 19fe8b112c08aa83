"""Reuse: a run takes finished tasks from a cache instead of running them again (docs/reuse.md).

contract      what a cache does; there is one in a local folder, and one in a cluster's store
ingredients   what the fingerprints of tasks and of whole subjobs consist of
versions      what tells one content of an input file from another
requests      what reuse asks of a run's driver
effects       how every driver answers that, given its cache
reuser        the procedures that a run's lifecycle calls: they look up tasks, and save them
report        what users read: how much was reused, and why the rest ran
"""
