"""Keys and values: when they are equal, and how they are hashed, copied and added up.

Read `canonical` first, then `portable_hash`.
"""
