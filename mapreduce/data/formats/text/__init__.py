"""Text encodings, lines, and the formats "text" and "pairs". Read `textfile.py` first."""
