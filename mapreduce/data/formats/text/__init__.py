"""Text files: their encodings and lines, and the formats "text" and "pairs"."""
