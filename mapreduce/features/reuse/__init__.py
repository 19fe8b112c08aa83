"""Reuse: a run takes finished tasks from a cache instead of running them (docs/guides/reuse.md).

Read `contract` for the terms, and then `reuser`.

contract      the interface of a cache
reuser        the hooks through which a run's lifecycle restores and saves tasks
lookup        finds cached subjobs and tasks
fingerprints  computes the fingerprints of tasks and of whole subjobs
versions      detects changes to input files
reads         detects changes to the other files, libraries and values that tasks have used
totals        combines the reads of several tasks
older_code    decides which results `reuse_despite_changes` may keep
code_tasks, messages
              the tasks that fingerprint the job's code with `usercode.fingerprints`
local, cluster
              the cache implementations, in a local folder and in a cluster's store
requests      the requests that reuse makes to a run's driver
effects       moves entries and records between a cache and a run
reasons, report, wording, preview
              messages for users: why tasks run again, what was reused, and a dry run
"""
