"""Errors that lead from the spellings of pandas, Dask, PySpark, Polars and Ray Data to ours.

hooks      catches a wrong attribute, subscript or argument on a dataset
messages   composes the error's message; it is imported only after a mistake
habits     the tables of other libraries' names, with our examples
"""
