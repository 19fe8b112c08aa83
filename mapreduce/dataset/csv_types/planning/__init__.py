"""Applies the rules for CSV types to a pipeline's graph and steps. Start with `inference`."""
