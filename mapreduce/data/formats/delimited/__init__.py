"""Rows of fields with a delimiter: the formats "csv" and "tsv"."""
