"""How the Spark runner handles a job's resources, environment variables and requirements."""

import os
import subprocess
import sys

import pytest

from mapreduce import Job
from mapreduce.engine.plan.specs import JobSpec, StepSpec
from mapreduce.errors import JobError
from mapreduce.runners.spark import context
from tests.mapreduce.wheels import wheel
from tests.support.spark import needs_spark

SOURCE = """\
import os, greet
from mapreduce import Mapper
class MyMapper(Mapper):
    def map(self, key, value):
        print("printed", os.environ["TOKEN"])
        os.system("echo echoed $TOKEN >&2")
        self.context.count(f"with {os.environ['TOKEN']}")
        yield greet.__version__, f"{os.environ['TOKEN']} {os.environ['MKL_NUM_THREADS']}"
"""


@pytest.mark.parametrize("request_", [{"gpus": 1}, {"memory": "1GiB"}])
def test_gpu_and_memory_requests_are_refused_before_spark_starts(request_, tmp_path):
    with pytest.raises(JobError, match=f"spark does not support {next(iter(request_))}"):
        Job("large", **request_).run("range:1", output=tmp_path / "out", runner="spark")
    assert not (tmp_path / "out").exists()


def test_spark_may_give_each_task_half_a_cpu():
    spec = JobSpec(name="wc", inputs=(), output="out")
    context.check_agrees(spec, {"spark.master": "yarn", "spark.task.cpus": "0.5"})


def test_request_for_more_cpus_than_spark_provides_is_refused():
    spec = JobSpec(name="wc", inputs=(), output="out", steps=(StepSpec(cpus=4),))
    with pytest.raises(JobError, match=r"cpus=4, but spark\.task\.cpus is 1"):
        context.check_agrees(spec, {"spark.master": "yarn"})
    with pytest.raises(JobError, match="4 CPUs, but Spark's executors have 2"):
        context._check_cores({"spark.master": "local[2,4]", "spark.task.cpus": "4"})


@needs_spark
@pytest.mark.long
def test_spark_tasks_receive_cpus_env_variables_and_requirements(tmp_path):
    (tmp_path / "job.py").write_text(SOURCE)
    (tmp_path / "r.txt").write_text(f"--no-index\n{wheel(tmp_path, 'greet', '5.0').name}\n")
    command = f"run job.py range:1 -o file://{tmp_path}/out --reducers 0 --runner spark"
    needs = "--master local[2] --cpus 2 --env TOKEN=secret --requirements r.txt"
    log = subprocess.check_output(
        [sys.executable, "-m", "mapreduce", *command.split(), *needs.split()],
        cwd=tmp_path,
        env=os.environ | {"XDG_CACHE_HOME": str(tmp_path / "cache")},
        stderr=subprocess.STDOUT,
        text=True,
    )
    assert [part.read_text() for part in tmp_path.glob("out/part-*")] == ["5.0\tsecret 2\n"]
    assert all(f"{word} ***" in log for word in ("printed", "echoed", "with")), log
    assert "secret" not in log + (tmp_path / "out/_SUCCESS").read_text()
