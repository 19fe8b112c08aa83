"""The manual's tables of methods, extras and environment variables are complete."""

import re
import tomllib

import pytest

from mapreduce import Dataset
from tests.support.manual import SOURCES, text_of
from tests.support.paths import ROOT

INTERNAL_VARIABLES = {
    "DYNAMO_ACTING_FOR",
    "DYNAMO_LOG_FILE",
    "MAPREDUCE_CLUSTER_TASK",
    "MAPREDUCE_SPARK_TASKS",
    "MAPREDUCE_TASK_PROCESS",
}
"""Environment variables that the package sets for its own processes, and doesn't document."""
THIRD_PARTY_VARIABLES = re.compile(
    r"(JAVA|PIP|PYSPARK|SLURM|SPARK|UV|XDG_CONFIG)_\w+"
    r"|FORCE_COLOR|TTY_COMPATIBLE|LD_PRELOAD|PYTHONPATH|TZ|TZDIR|LC_CTYPE"
)


def listed(page: str, heading: str) -> set[str]:
    """Return the quoted names in a section's prose and in the first column of its tables."""
    text = text_of(ROOT / "docs/reference" / page)
    section = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return set(re.findall(r"`(\w+)`", re.sub(r"(?m)^\|(.*?)\|.*", r"\1", section)))


def test_reference_lists_every_dataset_method() -> None:
    methods = {name for name in dir(Dataset) if not name.startswith("_")}
    assert listed("dataset-methods.md", "All methods") - {"for", "Job"} == methods


def test_reference_lists_every_package_extra() -> None:
    project = tomllib.loads(text_of(ROOT / "pyproject.toml"))["project"]
    assert listed("installation.md", "Extras") == set(project["optional-dependencies"])


@pytest.mark.slow
def test_reference_lists_every_environment_variable() -> None:
    code = "\n".join(map(text_of, SOURCES))
    ours = re.findall(r'"((?:DYNAMO|MAPREDUCE)_[A-Z_]+)"', code)
    read = re.findall(r'os\.(?:environ\.get\(|environ\[|getenv\()"(\w+)"', code)
    tested = re.findall(r'"(\w+)" (?:not )?in os\.environ', code)
    used = {name for name in ours + read + tested if not THIRD_PARTY_VARIABLES.fullmatch(name)}
    variables = listed("installation.md", "Environment variables")
    assert used - variables == INTERNAL_VARIABLES
    assert [name for name in variables if f'"{name}"' not in code] == []
