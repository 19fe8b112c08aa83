"""The formats "csv" and "tsv". Read `rows.py` first, or `row_writing.py` for output."""
