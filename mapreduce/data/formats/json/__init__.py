"""The formats "json" and "jsonlines"."""
