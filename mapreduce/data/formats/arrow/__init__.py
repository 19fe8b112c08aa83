"""Tables of Apache Arrow: their columns and types, and conversions without silent loss."""
