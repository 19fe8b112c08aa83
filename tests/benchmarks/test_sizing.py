"""Tests for the sizing model, which calculates a cluster's speed, and its table in the manual."""

from functools import partial

import pytest

from benchmarks import sizing, unit_costs
from benchmarks.cluster_jobs import real_sorts
from benchmarks.support.measured import ROOT


def test_sizing_table_in_the_manual_matches_the_model(capsys):
    sizing.main()
    assert f"\n\n{capsys.readouterr().out}\n" in (ROOT / "docs/operating/sizing.md").read_text()


@pytest.mark.parametrize("data", sizing.DATA)
@pytest.mark.parametrize("job", ["light map", "sort"])
def test_readme_and_manual_give_the_figures_of_the_model(job, data):
    work = sizing.JOBS[job]._replace(data=sizing.DATA[data])
    machines = sizing.Machines(number=10, cores=8, disk_mb_s=1000, gbit_s=1, nodes=1)
    rate = min(sizing.rates_mb_s(work, machines).values())
    assert f" {rate:,.0f}" in (ROOT / "docs/operating/sizing.md").read_text()
    assert f" {rate / sizing.local_mb_s(work, machines):.1f} " in (ROOT / "README.md").read_text()


def test_sizing_model_computes_network_and_disk_rates_for_three_machines(monkeypatch):
    monkeypatch.setattr(sizing, "SKEW", 1)
    machines = sizing.Machines(number=3, cores=8, disk_mb_s=100, gbit_s=1, nodes=1)
    rates = sizing.rates_mb_s(sizing.Work(own_ms=1, pieces_mb=0, output_mb=1), machines)
    assert (rates["network"], rates["disks"]) == pytest.approx((3 * 117 / 2.1, 3 * 100 / 4))


def test_sizing_model_limits_the_local_runner_by_disk_speed():
    machine = sizing.Machines(number=3, cores=16, disk_mb_s=200, gbit_s=1, nodes=1)
    assert sizing.local_mb_s(sizing.JOBS["light map"], machine) == 100


@pytest.mark.parametrize(
    ("argument", "says"), [("--machines=2", "at least 3 machines"), ("--map-ms=0", "positive")]
)
def test_sizing_command_rejects_out_of_range_arguments(capsys, argument, says):
    with pytest.raises(SystemExit):
        sizing.main([argument])
    assert says in capsys.readouterr().err


@pytest.mark.slow
def test_unit_costs_reports_each_input_of_the_sizing_model(capsys, monkeypatch, tmp_path):
    monkeypatch.setattr(real_sorts, "unsorted", partial(real_sorts.unsorted, folder=tmp_path))
    monkeypatch.setattr(unit_costs, "SETTLE_S", 0)
    unit_costs.main(size_mb=2, rounds=1)
    rows = [line.split(" | ") for line in capsys.readouterr().out.splitlines()[2:]]
    assert len(rows) == 5
    assert all(float(row[-1].strip(" |")) > 0 for row in rows)
