"""The shuffle of tables.

    item_collector, key_ranges              the pairs of a `Dataset` (`mapreduce.data.columnar`)
    collector, folding, blocks, reducing    the tables of `map_table`, for reducers with a name

Both use the same kernels, and `key_ranges` merges for both.
"""
