"""Warnings for when tasks see different values in the user's modules than the user expects.

A module reaches tasks in one of two ways (`mapreduce.engine.usercode.shipping.pickling`). If
tasks import it, they miss the values that the submitting program has set in it. If it is pickled
by value, it has read the program's environment instead of `env`. The check compares checksums,
and neither sends nor shows values, because a value may be a password.

submitter_checksums  computes the checksums in the submitting program; read this first
comparison           compares them with the values in a task process
search               finds the variables that the job's code names
checksums            computes a checksum that is the same in the program and in tasks
edits                detects files that have changed since the program imported them
env_reads            finds the environment variables that a module reads at import
second_import        lets the inline runner import modules that the program has already imported

Differing values are not copied to tasks, because that could be wrong: workers would get the
laptop's paths and devices, or an "already initialised" flag without the initialisation.
"""

OWN_MODULES = "own modules:"
"""The prefix of `Note.subject` for warnings that tasks miss a value set by the program."""
