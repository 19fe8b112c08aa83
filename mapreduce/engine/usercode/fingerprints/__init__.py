"""Fingerprints of a job's code, and of all else besides the input that affects its results.

They are computed in a task process. All user code is included: modules by their syntax trees,
and globals by their values. A stage omits only definitions that are used elsewhere and that it
never mentions, so a mistake causes a rerun rather than a wrong result.

steps         the entry point, which fingerprints a loaded program; read this first
prints        the results, as plain data
reach         finds the code and values that one stage uses
unclaimed     collects the rest, which goes into every stage's fingerprint
statements, mentions, values
              a module's syntax; the names and strings in code; the digest of any value
origins, libraries, settings
              the user's modules; the libraries that code names; process settings
sent, scripts side files; the scripts, modules and programs of executables
named         the files and variables that code names
recording     what a task has depended on, which `usercode.file_use` and `loaded_libraries` observe
changes       whether a fingerprinted file has changed during the run
dependencies  the paths and values that a job declares with `depends_on`
"""
