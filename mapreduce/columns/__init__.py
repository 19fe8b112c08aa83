"""What is known about the columns of rows: their types, and whether any task has seen them.

Read `known_types` first, then `sightings`.
"""
