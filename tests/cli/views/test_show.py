"""Tables fit a terminal of 80 columns without splitting cells, so users can copy values."""

import subprocess
import sys

import pytest
from msgspec.structs import replace

from dynamo.cli.views import job_view, node_view, servers_view, show
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import StageRecord
from tests.cli.views.job_records import RUNNING

ADDRESS = "192.168.100.101:17401"
STAGE = StageRecord(done=120, total=128)


def job(name: str, output: str) -> tuple[str, ...]:
    known = {"name": name, "output": output, "map": STAGE, "reduce": STAGE}
    ended = replace(RUNNING, state=JobState.SUCCEEDED, started_at=1.0, ended_at=64.0, **known)
    return show.row(job_view.CELLS, ended)


NODE = ("n10", ADDRESS, "no member", "33.3 %", "512.0 MiB", "1,234", "1,234", "12", "0")
TABLES = {
    "dynamo status": (node_view.COLUMNS, [NODE]),
    "mapreduce status": (
        servers_view.SERVER_COLUMNS,
        [
            ("master", "m1", ADDRESS, "1234567", "up", "0.2.0", "leader, term 12"),
            (
                "node",
                "n1",
                ADDRESS,
                "",
                "no answer",
                "",
                f"nothing listens at {ADDRESS}, so start it",
            ),
        ],
    ),
    "mapreduce jobs": (
        tuple(job_view.CELLS),
        [job("wc", "/out/wc"), job("links-of-all-pages-1a2b3c4d", "/out/links-of-all-pages")],
    ),
}


@pytest.mark.parametrize("name", TABLES)
def test_no_cell_is_broken_at_80_columns(name: str) -> None:
    columns, rows = TABLES[name]
    lines = show.lines(columns, rows, width=80)
    assert max(map(len, lines)) <= 80
    for cell in (cell for row in rows for cell in row):
        assert any(cell in line for line in lines)


def test_node_row_fits_on_one_line_of_80_columns() -> None:
    assert len(show.lines(node_view.COLUMNS, [NODE], width=80)) == 2


def test_in_a_pipe_each_row_is_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    show.echo([show.Table(("job", "output"), [("wc", "/out/" + 200 * "x"), ("b", None)])])
    assert capsys.readouterr().out.splitlines() == [
        "job  output",
        "wc   /out/" + 200 * "x",
        "b    -",
    ]


@pytest.mark.slow
def test_printing_a_table_imports_no_heavy_library() -> None:
    code = (
        "import sys; from dynamo.cli.views import show; show.echo([show.Table(['a'], [['b']])]); "
        "print({'rich', 'gevent', 'msgspec'} & set(sys.modules))"
    )
    output = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    )
    assert output.stdout == "a\nb\nset()\n"


def test_watch_propagates_ctrl_c_only_if_it_has_an_end_condition() -> None:
    def interrupted() -> list[str]:
        raise KeyboardInterrupt

    show.watch(interrupted, list, list)
    with pytest.raises(KeyboardInterrupt):
        show.watch(interrupted, list, list, is_last=bool)
