"""The names and keywords of other libraries, each with an example in our spelling.

A key lists names, separated by spaces. Case and underscores are ignored, so `with_column` also
stands for `withColumn`. In the examples, `ds` and `other` are datasets of rows, `pairs` is a
dataset of pairs, and `frame` is a DataFrame. The tests run every example.
"""


def _lines(*lines: str) -> str:
    return "\n".join(lines)


SOURCES = _lines(
    'Dataset.read("sales.csv")  # files, folders, globs or URLs',
    'Dataset.from_items([{"town": "Oslo", "price": 8}])',
    "Dataset.from_pandas(frame)",
)
ROWS = _lines(
    "ds.take(5)  # a list of the first rows",
    'ds.filter("price > 5").select("town", "price")',
)
FIELD = _lines(
    "ds.select({name})",
    "ds.filter({condition})",
    'ds.with_columns({{"twice": {product}}})',
    "ds.sum({name})  # or mean, min, max",
    "ds.count_by({name})  # pairs (value, count); for the values alone, use distinct",
    "ds.to_pandas()  # a DataFrame, if the rows fit into memory",
)
"""The uses of a field, as a template."""

_AGGREGATE = 'ds.aggregate("town", rows="count", total=("price", "sum"))  # or ["town", "day"]'
_BATCHES = 'ds.map_batches(lambda df: df.assign(tax=df.price / 4), format="pandas", size=10_000)'
_CAST = 'ds.with_columns({"price": "price::double", "day": "day::date"})'
_COUNT_BY = 'ds.count_by("town").sort("value", reverse=True)  # pairs (town, count)'
_DISTINCT = 'ds.distinct()  # or distinct(["town", "day"]), which keeps the first row of each key'
_DROP = 'ds.drop("price", "day")'
_FILTER = "ds.filter(\"price > 5 and town = 'Oslo'\")  # SQL, or a function of the row"
_ITERATE = 'for df in ds.iter_batches(10_000, format="pandas"): print(df)'
_JOIN = 'ds.join(other, on="town", how="left")  # if the names differ: on={"left": "right"}'
_MAP = 'ds.map(lambda row: {**row, "tax": row["price"] / 4})  # each row is a dict'
_MAP_GROUPS = (
    'ds.map_groups(lambda town, df: df.assign(trend=df.price.ewm(span=7).mean()), by="town", '
    'sort="day", format="pandas")'
)
_RENAME = 'ds.rename({"town": "city"})'
_SAMPLE = _lines("ds.sample(0.1, seed=1)  # a fraction", "ds.shuffle(seed=1).limit(5)  # 5 rows")
_SELECT = 'ds.select("town", "price")'
_SORT = _lines(
    'ds.sort("price", reverse=True)  # descending; None is the smallest value',
    'ds.sort(["town", "price"], reverse=[False, True])',
)
_TOP = _lines('ds.top(3, "price")  # the largest', 'ds.sort("price").limit(3)  # the smallest')
_TOP_OF_GROUPS = _lines(
    'ds.filter("row_number() over (partition by town order by price desc) <= 3")',
    'ds.map_groups(lambda town, rows: rows[:3], by="town", sort="price", reverse=True)',
)
_WINDOW = _lines(
    'ds.with_columns({"so_far": "sum(price) over (partition by town order by day)"})',
    'ds.with_columns({"before": "lag(price) over (partition by town order by day)"})',
    'ds.with_columns({"place": "rank() over (partition by town order by price desc)"})',
)
_UNION = "ds.union(other)"
_WITH_COLUMNS = 'ds.with_columns({"tax": "price * 0.25", "town": "upper(town)"})  # SQL'

NAMES = {
    # Sources
    "read_csv read_table scan_csv from_csv csv load open": (
        'Dataset.read("sales.csv")  # or a folder, a glob or a URL'
    ),
    "read_parquet scan_parquet from_parquet read_delta": 'Dataset.read("sales.parquet")',
    "read_json read_ndjson read_jsonl scan_ndjson from_json": 'Dataset.read("sales.jsonl")',
    "read_text text_file": 'Dataset.read("notes.txt")  # an item for each line',
    "read_sql read_sql_query read_sql_table read_database": (
        'Dataset.from_database(connection, "select * from sales")'
    ),
    "read_excel read_feather read_html read_xml from_dict from_df from_dataframe DataFrame "
    "create_data_frame": "Dataset.from_pandas(frame)  # first make the DataFrame with pandas",
    "from_records from_dicts from_list from_sequence from_iterable parallelize Series": (
        'Dataset.from_items([{"town": "Oslo", "price": 8}])'
    ),
    # Looking at a dataset
    "head first glimpse display": _lines(
        "ds.show(5)  # prints the first rows",
        "ds.take(5)  # returns them as a list",
        "ds.limit(5)  # a dataset of them",
    ),
    "tail last": 'ds.top(5, "day")  # the rows with the largest values of a field',
    "loc iloc at iat slice get": ROWS,
    "columns column_names dtypes dtype info print_schema collect_schema": _lines(
        "ds.schema()  # names and types", "ds.schema().names"
    ),
    "shape size height width len length num_rows": "ds.count(), len(ds.schema())  # rows, columns",
    "empty is_empty": "not ds.take(1)",
    "describe summary stats std var median quantile approx_quantile": _lines(
        'ds.aggregate(None, std=("price", "std"), median=("price", "median")).show()',
        'ds.aggregate(None, p90=("price", "quantile", 0.9)).show()',
        "ds.to_pandas().describe()  # if the rows fit into memory",
    ),
    "avg average": 'ds.mean("price")',
    "nunique count_distinct": 'ds.aggregate(None, towns=("town", "count_distinct"))',
    "value_counts count_by_value count_by_key mode": _COUNT_BY,
    # Rows and fields
    "query where": _lines(_FILTER, 'ds.filter("price > $least", values={"least": 5})'),
    "isin between": "ds.filter(\"town in ('Oslo', 'Rome') and price between 5 and 10\")",
    "dropna drop_nulls notna notnull na": _lines(
        'ds.filter("price is not null")',
        "ds.filter(\"town != ''\")  # a CSV file's empty strings are not null",
    ),
    "isna isnull null_count": 'ds.filter("price is null").count()',
    "fillna fill_null": 'ds.with_columns({"price": "coalesce(price, 0)"})',
    "assign with_column add_column insert eval select_expr col lit str": _WITH_COLUMNS,
    "astype cast convert_dtypes to_numeric to_datetime": _CAST,
    "dt": 'ds.with_columns({"year": "year(day)"})',
    "replace mask": "ds.with_columns({\"town\": \"if(town = 'Roma', 'Rome', town)\"})",
    "round abs clip": 'ds.with_columns({"price": "round(least(abs(price), 100), 1)"})',
    "select_columns get_column select_dtypes pluck": _SELECT,
    "drop_columns pop": _DROP,
    "rename_columns with_column_renamed with_columns_renamed add_prefix add_suffix": _RENAME,
    "apply applymap map_rows map_elements foreach transform": _lines(_MAP, _BATCHES),
    "map_partitions map_in_pandas map_in_arrow": _BATCHES,
    "explode flatten": 'ds.flat_map(lambda row: [{**row, "tags": tag} for tag in row["tags"]])',
    "copy clone lazy rdd": "ds  # a dataset is lazy, and no operation changes it",
    "index set_index reset_index with_row_index": _lines(
        "ds  # a dataset has no index, and keys are ordinary fields",
        "ds.zip_with_index()  # pairs (row, position)",
    ),
    # Across rows
    "groupby agg": _lines(
        _AGGREGATE, _MAP_GROUPS, 'ds.group_by("town")  # only for pairs (key, list of rows)'
    ),
    "pivot pivot_table crosstab unstack": (
        'ds.aggregate(["town", "day"], total=("price", "sum")).to_pandas()  # then pivot in pandas'
    ),
    "resample": 'ds.with_columns({"month": "date_trunc(\'month\', day)"}).aggregate("month", '
    'total=("price", "sum"))',
    "apply_in_pandas flat_map_groups": _MAP_GROUPS,
    "cumsum cumcount cummax cummin rank shift diff pct_change rolling expanding ffill bfill "
    "over": _WINDOW,
    "foldby fold_by_key combine_by_key aggregate_by_key": 'pairs.reduce_by_key("sum")',
    "drop_duplicates duplicated unique": _lines(_DISTINCT, 'ds.select("town").distinct()'),
    "merge": _JOIN,
    "concat append vstack extend union_all union_by_name": _UNION,
    "sort_values sort_index sort_by sort_by_key order_by": _SORT,
    "nlargest nsmallest top_k bottom_k take_ordered idxmax idxmin": _TOP,
    "random_sample": _SAMPLE,
    "random_shuffle": "ds.shuffle(seed=1)",
    "random_split train_test_split": "train, test = ds.split([0.8, 0.2], seed=1)",
    "coalesce npartitions": "ds.repartition(4)",
    # Results
    "compute execute run to_df to_frame to_dataframe": _lines(
        "ds.to_pandas()  # a DataFrame", "ds.collect()  # a list"
    ),
    "to_dict to_dicts to_list to_records take_all rows": "ds.collect()  # a list of dicts",
    "values to_numpy": "ds.to_pandas().to_numpy()",
    "to_polars": "ds.to_arrow()  # polars.from_arrow takes this table",
    "iterrows itertuples items to_local_iterator": "for row in ds: print(row)",
    "cache materialize checkpoint": "ds = ds.persist()",
    "to_csv write_csv sink_csv": 'ds.write("out.csv")  # a folder; files=1 puts one file into it',
    "to_parquet write_parquet sink_parquet save": 'ds.write("out.parquet")  # a folder',
    "to_json write_json write_ndjson": 'ds.write("out.jsonl")  # a folder',
    "to_textfiles save_as_text_file": 'ds.write("out", format="text")  # a folder',
    "to_sql": 'ds.write_database(connection, "sales", append=True)',
    "visualize": "ds.explain()",
    "plot hist boxplot corr cov melt stack T transpose interpolate memory_usage style to_excel "
    "to_html to_markdown to_string to_pickle to_feather": (
        "ds.to_pandas()  # then go on in pandas; the rows must fit into memory"
    ),
}
"""Attributes of a dataset, of its class and of the package."""

OF_GROUPS = {
    "agg size nunique std median quantile describe len": _lines(
        _AGGREGATE,
        'ds.aggregate("town", days=("day", "count_distinct"), median=("price", "median"))',
    ),
    "apply transform": _MAP_GROUPS,
    "head tail nth nlargest nsmallest": _TOP_OF_GROUPS,
    "first last": 'ds.sort("day").distinct("town")  # for the last rows, sort with reverse=True',
    "get_group": "ds.filter(\"town = 'Oslo'\")",
    "groups ngroups": _COUNT_BY,
}
"""The attributes that mean something else on the result of `group_by`."""

SYNTAX = {
    "item assignment": f"ds = {_WITH_COLUMNS}",
    "item deletion": f"ds = {_DROP}",
    "assignment to columns": f"ds = {_RENAME}",
}

USAGE = {
    "aggregate": _lines(_AGGREGATE, 'ds.aggregate(None, total=("price", "sum"))  # all rows'),
    "count": _lines("ds.count()  # all rows", _COUNT_BY),
    "count_by": 'ds.count_by(["town", "day"])  # pairs (key, count)',
    "distinct": _DISTINCT,
    "drop": _DROP,
    "filter": _FILTER,
    "group_by": _lines('ds.group_by(["town", "day"])  # pairs (key, list of rows)', _AGGREGATE),
    "join": _JOIN,
    "limit": "ds.limit(5)",
    "map_groups": _MAP_GROUPS,
    "rename": _RENAME,
    "repartition": "ds.repartition(4)",
    "sample": _SAMPLE,
    "select": _lines(_SELECT, _WITH_COLUMNS),
    "shuffle": "ds.shuffle(seed=1)",
    "sort": _SORT,
    "split": "train, test = ds.split([0.8, 0.2], seed=1)",
    "take": "ds.take(5)",
    "top": _TOP,
    "union": _UNION,
    "with_columns": _WITH_COLUMNS,
    "write": 'ds.write("out", format="parquet", overwrite=True)',
}
"""For each of our methods, the example that an error about its arguments shows."""

_NOT_NEEDED = "  # leave the argument out"
_OF_CALLS = {
    "num_cpus num_gpus": "ds.map(str, cpus=1, gpus=0)",
    "retry max_retries errors": 'ds.map(str, retries=3, on_error="reject")',
}
_OF_STATISTIC = {"axis skipna numeric_only column": 'ds.sum("price")  # or mean, min, max'}

KEYWORDS = {
    "read": {
        "path filepath_or_buffer source": 'Dataset.read("sales.csv")',
        "header has_header names new_columns skiprows": _lines(
            'Dataset.read("sales.csv", format="csv:header=1")  # the line with the names, from 1',
            'Dataset.read("bare.csv", format="csv:header=town,price")  # a file without names',
        ),
        "usecols": 'Dataset.read("sales.csv", columns=["town", "price"])',
        "dtype dtypes schema schema_overrides converters": (
            'Dataset.read("sales.csv", types={"town": str, "price": float})'
        ),
        "parse_dates try_parse_dates date_format dayfirst": (
            'Dataset.read("sales.csv", types={"day": datetime.date})  # or any function of a string'
        ),
        "decimal thousands": (
            'Dataset.read("sales.csv", types={"price": float})  # the notation is detected'
        ),
        "infer_schema": 'Dataset.read("sales.csv", infer_types=False)  # types are the default',
        "na_values null_values keep_default_na na_filter": (
            'Dataset.read("sales.csv", nulls={"price": ["-"]})  # a list replaces the usual ones'
        ),
        "on_bad_lines ignore_errors": 'Dataset.read("sales.csv", on_error="reject")',
        "encoding_errors": 'Dataset.read("sales.csv", format="csv:errors=replace")',
        "skipinitialspace": 'Dataset.read("sales.csv", format="csv:trim=yes")',
        "quoting": 'Dataset.read("sales.csv", format="csv:quotes=no")',
        "nrows": 'Dataset.read("sales.csv").limit(100)',
        "chunksize iterator": 'Dataset.read("sales.csv").iter_batches(10_000, format="pandas")',
        "filters": 'Dataset.read("sales.parquet").filter("price > 5")  # see also partitions=',
        "lines orient": 'Dataset.read("sales.jsonl", format="jsonlines")',
        "index_col low_memory engine compression blocksize dtype_backend": (
            f'Dataset.read("sales.csv"){_NOT_NEEDED}'
        ),
    },
    "from_pandas": {"npartitions chunksize": "Dataset.from_pandas(frame, per_task=10_000)"},
    "map": {"axis meta": _MAP, **_OF_CALLS},
    "flat_map": _OF_CALLS,
    "filter": {"items like regex axis": _SELECT, "expr": _FILTER},
    "map_batches": {"batch_format batch_size meta": _BATCHES, **_OF_CALLS},
    "map_groups": {"batch_format key meta include_groups": _MAP_GROUPS},
    "aggregate": {"by as_index dropna": _AGGREGATE},
    "count_by": {"sort ascending normalize": _COUNT_BY},
    "distinct": {
        "keep": 'ds.sort("day", reverse=True).distinct("town")  # keeps the first row of each key'
    },
    "join": {
        "left_on right_on left_index right_index": (
            'ds.join(other, on={"town": "town"})  # {left name: right name}'
        ),
        "suffixes suffix lsuffix rsuffix": (
            'ds.join(other.rename({"country": "country_right"}), on="town")'
        ),
    },
    **dict.fromkeys(["sum", "mean", "min", "max"], _OF_STATISTIC),
    "show": {"n truncate": "ds.show(5)"},
    "top": {"by per": _TOP_OF_GROUPS},
    "take": {"n": "ds.take(5)"},
    "iter_batches": {"batch_size batch_format": _ITERATE},
    "write": {
        "mode if_exists": 'ds.write("out.parquet", overwrite=True)  # or append=True',
        "schema dtype": f'{_CAST}.write("out.parquet")',
        "partition_cols partition_on": 'ds.write("out", partition_by="town")',
        "index write_index engine": f'ds.write("out.csv"){_NOT_NEEDED}',
        "sep delimiter separator": 'ds.write("out", format="csv:delimiter=semicolon")',
        "header": 'ds.write("out", format="csv:header=no")  # by default there is a header',
        "columns": f'{_SELECT}.write("out.csv")',
        "compression": 'ds.write("out", format="parquet:compress=zstd")  # or csv:compress=gzip',
        "single_file num_files": 'ds.write("out.csv", files=1)  # a folder with one file',
        "orient lines": 'ds.write("out.jsonl")',
    },
    "write_database": {
        "if_exists mode index": (
            'ds.write_database(connection, "sales", append=True)  # or overwrite=True'
        )
    },
}
"""For each of our methods, the keywords that need more than its `USAGE`."""
