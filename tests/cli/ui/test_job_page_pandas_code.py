"""The pandas snippet on a job's page loads the job's output into a DataFrame."""

import pytest

import mapreduce as package
from dynamo.cli.ui import job_page
from mapreduce.features.report.record import of_reply

pandas = pytest.importorskip("pandas")


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("output_format", "item", "row"),
    [
        ("text", ("be", 2), {0: "be", 1: "2"}),
        ("text:keys=yes", ("be", 2), {"key": "be", "value": "2"}),
        ("csv", {"word": "be", "n": 2}, {"word": "be", "n": 2}),
        ("csv:delimiter=semicolon", {"word": "be", "n": 2}, {"word": "be", "n": 2}),
        ("jsonlines", {"word": "be", "n": 2}, {"word": "be", "n": 2}),
        ("parquet", {"word": "be", "n": 2}, {"word": "be", "n": 2}),
    ],
)
def test_pandas_snippet_loads_the_output_fields_without_record_positions(
    mapreduce, config, output_format, item, row
):
    with package.Cluster(config.path) as cluster:
        package.Dataset.from_items([item]).write(
            "/out/frame", format=output_format, cluster=cluster, name="frame"
        )
        [job] = cluster.jobs("frame*")
        try:
            code = job_page.pandas_code(of_reply(job.record()), config.path)
            frame = eval(code, {"mapreduce": package, "pandas": pandas})
        finally:
            job.remove(output=True)
    assert frame.to_dict("records") == [row]
