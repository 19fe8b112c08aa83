"""Spark reuses whole steps."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import ALL, CLASSES, NONE, Failed, Project
from tests.support.spark import needs_spark, stop_java

pytestmark = [pytest.mark.slow, needs_spark]


@pytest.fixture(scope="module", autouse=True)
def spark() -> Iterator[None]:
    from mapreduce.runners.spark import context as spark_context

    with spark_context.opened(spark_context.DEFAULTS, "local[2,1]", {}):
        yield
    stop_java()


@pytest.mark.long
def test_spark_reruns_only_changed_or_failed_steps(tmp_path: Path) -> None:
    project = Project(tmp_path, LocalPlace("--runner", "spark"), CLASSES)
    project.edit("reducer=Listed", "reducer=Listed, reducers=2, total_order=True")
    project.edit("sorted(words)", "sortde(words)")
    with pytest.raises(Failed, match=r"sortde(.|\n)*of finished work is kept"):
        project.run_plainly("--reuse", "--merged")
    project.edit("sortde", "sorted")
    mended = project.run_plainly("--reuse", "--merged")
    assert mended.tasks == [0, 0, 1, 1, 2]
    again = project.run_plainly("--reuse", "--merged")
    assert not any(again.tasks)
    project.checked(again._replace(files={"part-00000": again.files["merged"]}))


@pytest.mark.long
def test_spark_reruns_whole_steps_and_shares_no_cache_with_local_runs(
    tmp_path: Path,
) -> None:
    project = Project(tmp_path, LocalPlace("--runner", "spark"), CLASSES)
    assert [project.run().tasks, project.run().tasks] == [ALL, NONE]
    project.book("a").write_text("new\n")
    assert project.run().tasks == [7, 2, 1, 1]
    project.place = LocalPlace("--processes", "1")
    project.edit("sum(counts)", "sum(counts) + 0")
    assert project.run().tasks == [7, 2, 1, 1]
