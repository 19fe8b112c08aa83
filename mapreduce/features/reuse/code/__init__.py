"""What the results of a job's tasks depend on besides their input, as a task's process sees it.

Everything of the user's counts: modules by their syntax trees, and all names by their values. A
stage loses only the definitions that others use and that it does not mention. So a mistake costs a
run, not a wrong result. Nothing here looks at the instructions of a version of Python.

task, steps   the entry: the fingerprints of a loaded program
messages      the kinds of tasks that ask for them
reach         what one stage uses
unclaimed     what counts for all stages, as it is not shown to belong to some
statements, mentions, values
              a module's syntax; the names and texts in code; the digest of any value
origins, libraries, sent, settings
              the user's modules, libraries, side files and executables, the process
named, watching, files
              the files and variables that code names, those that a task reads, and their versions
dependencies  what a job declares with `depends_on`
"""
