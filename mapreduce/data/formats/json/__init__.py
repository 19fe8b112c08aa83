"""The formats "json" and "jsonlines". Read `json_lines.py` first."""
