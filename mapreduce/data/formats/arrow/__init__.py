"""Conversions between Arrow tables and Python values that never silently lose data.

Read `columns.py` (Arrow to Python) and `column_building.py` (Python to Arrow) first.
"""
