"""The shuffle of the tables that `map_table` returns. It needs pyarrow."""
