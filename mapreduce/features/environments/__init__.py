"""The environment variables and libraries that a job's tasks need (docs/guides/resources.md).

Read `variables` or `requirements` first.

variables                  the environment variables that a job declares
masking, masked_output     hide the variables' values in logs, errors and reports
program_secrets            finds other secrets in the pickled code
requirements               the libraries that a job requires
installing, installers     install them; `installations` is the cache
library_versions           warns of workers whose libraries differ
"""
