"""Fingerprints of a job's code, and of all else besides the input that affects its results.

They are computed in a task process. All user code is included: modules by their syntax trees,
and globals by their values. A stage omits only definitions that are used elsewhere and that it
never mentions, so a mistake causes a rerun rather than a wrong result. Bytecode is never
interpreted, because it differs between Python versions.

task, steps   the entry points, which fingerprint a loaded program; read `steps` first
messages      the task types that request fingerprints
reach         finds the code and values that one stage uses
unclaimed     collects the rest, which goes into every stage's fingerprint
statements, mentions, values
              a module's syntax; the names and strings in code; the digest of any value
origins, libraries, sent, settings
              the user's modules; libraries; side files and executables; process settings
named, watching, files
              the files and variables that code names; the files that a task opens; file versions
dependencies  the paths and values that a job declares with `depends_on`
"""
