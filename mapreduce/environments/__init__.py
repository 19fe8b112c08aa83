"""What a job asks of the place where its tasks run: variables and libraries (docs/resources.md).

variables                  the environment variables that a job declares
masking, masked_output     hide their values in all that tasks say
requirements               the libraries that a job requires
installing, installers     install them; `installations` is the cache
library_versions           warns of workers whose libraries differ
"""
