"""The shuffle of pairs of Python objects."""
