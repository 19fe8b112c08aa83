"""The shuffle for the output lines of executables, which GNU `sort` sorts and merges.

Read `text` first for the line format, then `collector` (map side) and `merging` (reduce side).
"""
