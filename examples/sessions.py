"""Numbers the sessions in a log of clicks with window functions, and summarizes each session.

    mapreduce run examples/sessions.py 'clicks/*.jsonl' -o sessions.parquet

Input: rows with the fields `user`, `at_s` and `page`, in any order. Output: a row for each session,
with its user, its number, its clicks and seconds, and the page at which the user left. A session
ends after half an hour without a click.

The second window needs the result of the first, so it has its own `with_columns`. Both share one
shuffle, because they have the same partition.
"""

from mapreduce import Dataset

OF_USER = "over (partition by user order by at_s)"

job = (
    Dataset.read()
    .with_columns({"pause_s": f"at_s - lag(at_s) {OF_USER}"})
    .with_columns({"session": f"1 + count(*) filter (pause_s > 1800) {OF_USER}"})
    .aggregate(
        ["user", "session"],
        clicks="count",
        seconds="max(at_s) - min(at_s)",
        exit="arg_max(page, at_s)",
    )
)
