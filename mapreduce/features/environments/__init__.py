"""The environment variables and libraries that a job's tasks need (docs/guides/resources.md).

Read `variables` or `requirements` first.

variables                  the environment variables that a job declares
masking, masked_output     hide their values in results and logs, with `usercode.secrets`
program_secrets            finds other secrets in the pickled code
requirements               the libraries that a job requires
installing, installers     install them; `installations` is the cache
library_versions           warns of workers whose libraries differ
"""
