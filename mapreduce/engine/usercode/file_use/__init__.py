"""Observes the files that the user's code uses, so that a saved result is not used after a change.

recorder    the files that code has read and written, with their versions; read this first
sources     adds the paths that code has only tested or built
files       the version of a file
watching    the audit hook, which sees what Python opens
path_calls  wraps the functions that test or build paths
"""
