"""The shuffle for Arrow tables. It has two variants: start with the collector of either.

    item_collector, key_ranges              the pairs of a `Dataset` (`mapreduce.data.columnar`)
    collector, folding, blocks, reducing    the tables of `map_table`, for reducers with a name

Both variants use the same columnar kernels, and merge spilled data with `key_ranges`.
"""
