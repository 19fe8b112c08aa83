"""How the strings of a CSV or TSV field become numbers, dates and other values.

strict_types   the types that can be inferred, in plain notation
notations      regional notations, such as 1.120,50 and 5/13/2024
sampled        the values that a sample has for one field
readings       chooses a field's type and notation from those values
remedies       writes the `types=` and `nulls=` that error messages advise
"""
