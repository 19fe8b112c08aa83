"""The chart, the README and the benchmark pages agree with each other."""

from xml.etree import ElementTree

import pytest

from benchmarks import chart
from benchmarks.support.measured import ROOT

SUMMARY = ROOT / "benchmarks/README.md"


@pytest.fixture
def rows():
    return chart.comparisons(chart.README.read_text("utf-8"), "Speed")


def test_speed_chart_matches_the_readme_table(rows):
    assert chart.CHART.read_text("utf-8") == chart.draw(rows), "run python -m benchmarks.chart"


def test_chart_positions_match_the_published_ratios(rows):
    svg = ElementTree.parse(chart.CHART)
    ticks = {t.text: float(t.get("x")) for t in svg.findall("{*}text[@text-anchor='middle']")}
    decade = ticks["10"] - ticks["1"]
    assert rows
    for row, dot, bar in zip(rows, svg.findall("{*}circle"), svg.findall("{*}line"), strict=True):
        positions = bar.get("x1"), dot.get("cx"), bar.get("x2")
        ratios = [10 ** ((float(x) - ticks["1"]) / decade) for x in positions]
        assert ratios == pytest.approx([row.low, row.median, row.high], rel=0.03)
        assert ratios == sorted(ratios)


def test_chart_rejects_a_ratio_outside_its_axis():
    with pytest.raises(ValueError, match="outside the axis"):
        chart.draw([chart.Comparison("a sort", "GNU sort", 2, 1, 1000)])


def test_benchmark_summary_repeats_no_row_of_the_readme(rows):
    summary = chart.comparisons(SUMMARY.read_text("utf-8"), "Compared with other tools")
    assert summary
    assert {(row.work, row.tool) for row in rows}.isdisjoint((r.work, r.tool) for r in summary)
