"""Measures attempts, and tells users why a job is slow (docs/guides/why-is-it-slow.md).

Start with `metering`.

metering, usage_watch      what an attempt uses, from inside its process and from outside
profiling, profiles        samples of a task's code, and their sums
stragglers                 the key, file or reducer that has held a step up
idle_slots                 a running job with too few tasks for its slots
isolation_cost             the globals that make each task slow
reloads                    caches and lazy globals that each task fills again
"""
