"""What a job's tasks need where they run: variables and libraries (docs/guides/resources.md).

variables                  the environment variables that a job declares
masking, masked_output     hide their values in all that tasks say
requirements               the libraries that a job requires
installing, installers     install them; `installations` is the cache
library_versions           warns of workers whose libraries differ
"""
