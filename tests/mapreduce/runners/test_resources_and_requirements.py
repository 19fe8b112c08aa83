"""Resource requests, environment variables and package requirements of local jobs."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Job, Step
from mapreduce.errors import JobError, JobFailed
from mapreduce.features.environments import installers, requirements
from mapreduce.features.environments.installations import cache_folder
from tests.mapreduce.wheels import hide_installer_settings, wheel
from tests.support.waiting import DEADLINE_S, wait_until

slow = pytest.mark.slow
SECRET = "correct horse"


@pytest.fixture(autouse=True)
def own_folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    Path("in.txt").write_text("a\n")


def reading(name: str):
    return lambda key, value: [(name, os.environ.get(name))]


def version_of_greet(key, value):
    import greet

    return [(greet.__version__, getattr(greet, "EDITION", 1))]


def run(*words: str, **env: str):
    return CliRunner().invoke(main, ["run", *words, "in.txt", "-o", "out"], env=env)


def output() -> str:
    return "".join(path.read_text() for path in sorted(Path("out").glob("part-*")))


def installations() -> list[str]:
    return [path.name for path in cache_folder().iterdir() if path.is_dir()]


# Resources ---------------------------------------------------------------------------------------


@pytest.mark.slow
def test_local_runner_assigns_the_visible_gpus_to_tasks(monkeypatch):
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "GPU-5,GPU-6")
    job = Job("gpu", mapper=reading("CUDA_VISIBLE_DEVICES"), gpus=2, cpus=1, memory="10MB")
    assert list(job.run("in.txt")) == [("CUDA_VISIBLE_DEVICES", "GPU-5,GPU-6")]


def test_unsatisfiable_resource_request_is_refused_except_by_the_inline_runner():
    result = run("--mapper", "cat", "--gpus", "2", "--memory", "1GiB", CUDA_VISIBLE_DEVICES="0")
    assert "step 1 (cat) asks for 1 GiB, 2 GPUs, but this machine has " in result.stderr
    assert not Path("out").exists()
    assert list(Job("gpu", mapper=reading("X"), gpus=99).run("in.txt", runner="inline"))


@pytest.mark.parametrize(
    "wrong", [{"cpus": -1}, {"cpus": 1.5}, {"gpus": 0.5}, {"memory": 4}, {"memory": "much"}]
)
def test_invalid_resource_request_is_refused(wrong):
    with pytest.raises(JobError, match=f"{next(iter(wrong))} must be "):
        Job("wrong", steps=[Step(**wrong)])


# Environment variables ---------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_env_variables_reach_python_tasks_without_leaking_to_the_caller(runner):
    job = Job("env", mapper=reading("TOKEN"), env={"TOKEN": SECRET})
    assert list(job.run("in.txt", runner=runner)) == [("TOKEN", SECRET)]
    assert "TOKEN" not in os.environ


@pytest.mark.slow
def test_env_variables_reach_external_programs_and_are_masked_in_messages():
    program = """sh -c 'read line; echo "$A/$B"; echo "is $A" >&2'"""
    result = run("--mapper", program, "--env", f"A={SECRET}", "--env", "B", B="from here")
    assert output().strip() == f"{SECRET}/from here"
    assert "is ***" in result.stderr
    assert SECRET not in result.stderr + Path("out/_SUCCESS").read_text()


@pytest.mark.slow
def test_a_job_file_names_a_variable_and_the_command_gives_its_value():
    Path("job.py").write_text(
        "import os, mapreduce\n"
        "job = mapreduce.Job('a', env=['A'], mapper=lambda k, v: [(v, os.environ['A'])])"
    )
    assert "variable A from here, but it is not set" in run("job.py").stderr
    run("job.py", "--env", "A=1", "--runner", "inline")
    assert output() == "a\t1\n"


@pytest.mark.parametrize(
    ("env", "error"),
    [
        ([f"{SECRET}"], "number 1 of the job has no valid name"),
        ({"A": f"{SECRET}\0"}, "without a zero byte"),
        ({"CUDA_VISIBLE_DEVICES": SECRET}, "ask for gpus instead"),
        ({"A": SECRET * 10_000}, "send large data as a side file"),
    ],
)
def test_invalid_env_variables_are_refused_without_revealing_their_values(env, error):
    with pytest.raises(JobError, match=error) as raised:
        Job("wrong", env=env)
    assert SECRET not in str(raised.value)


# Requirements ------------------------------------------------------------------------------------


def test_requirements_text_changes_when_a_referenced_local_file_changes(tmp_path):
    Path("needs").mkdir()
    Path("needs/all.txt").write_text("-r base.txt  # shared\n-f links\n./greet-1-py3-none-any.whl")
    texts = set()
    for base, linked, named in ("a", "", ""), ("b", "", ""), ("b", "#", ""), ("b", "#", "#"):
        Path("needs/base.txt").write_text(base)
        wheel(tmp_path / "needs/links", "other", "1", linked)
        path = wheel(tmp_path / "needs", "greet", "1", named)
        texts.add(text := requirements.read("needs/all.txt"))
    assert len(texts) == 4
    linked = tmp_path / "needs/links/other-1-py3-none-any.whl"
    assert requirements.sent_files(text) == [str(linked), str(path)]


def test_files_in_requirement_options_are_sent_only_if_their_path_is_relative(tmp_path):
    wheel(tmp_path / "shared", "other", "1")
    Path("pins.txt").write_text("other==1")
    text = requirements.read([f"-f {tmp_path}/shared", "-c pins.txt"])
    assert requirements.sent_files(text) == [str(tmp_path / "pins.txt")]
    moved = requirements.with_files_at(text, "/on worker/{}".format).splitlines()
    assert [line.partition("  #")[0] for line in moved] == [
        f"--find-links {tmp_path}/shared",
        "--constraint '/on worker/pins.txt'",
    ]


WHEEL = "my_lib-1-py3-none-any.whl"


@pytest.mark.parametrize(
    ("line", "on_worker"),
    [
        ("my-lib @ file://{here}/a%20b/{wheel}", "my-lib @ {there}"),
        ("my-lib [a, b]@file://localhost{here}/a%20b/{wheel}", "my-lib[a,b] @ {there}"),
        ("file:a%20b/{wheel}#sha256=1f", "my_lib @ {there}#sha256=1f"),
        ("./a b/{wheel}[a];os_name=='posix'", "my_lib[a] @ {there} ;os_name=='posix'"),
        ("{here}/a b/{wheel} --hash=sha256:1f", "my_lib @ {there} --hash=sha256:1f"),
    ],
)
def test_a_local_wheel_is_sent_however_it_is_named(line, on_worker, tmp_path):
    path = wheel(tmp_path / "a b", "my_lib", "1")
    text = requirements.read([line.format(here=tmp_path, wheel=WHEEL)])
    assert requirements.sent_files(text) == [str(path)]
    moved = requirements.with_files_at(text, "/on worker/{}".format).partition("  #")[0]
    assert moved == on_worker.format(there=f"file:///on%20worker/{WHEEL}")


def test_requirements_that_are_not_local_files_are_passed_on_unchanged():
    lines = [f"a @ https://host/{WHEEL}", f"a @ file:///workers/{WHEEL}", "jaraco.zip>=1"]
    assert requirements.read(lines).splitlines() == lines


@pytest.mark.parametrize(
    ("text", "error"),
    [("-r gone.txt", "gone.txt: No such"), ("-r r.txt", "includes itself"), ("-e .", "a wheel")],
)
def test_wrong_requirements_are_refused(text, error):
    Path("r.txt").write_text(text)
    assert error in run("--mapper", "cat", "--requirements", "r.txt").stderr


@pytest.fixture(params=["pip", "uv"])
def installer(request, monkeypatch):
    hide_installer_settings(monkeypatch)
    which = shutil.which
    # New processes would find uv again, so hiding uv works only for the inline runner.
    if request.param == "pip":
        monkeypatch.setattr(shutil, "which", lambda name, **kw: name != "uv" and which(name, **kw))
    elif installers.offline().name != "uv":
        pytest.skip("uv is not installed")
    return request.param


@pytest.mark.long
@slow
def test_requirements_are_reinstalled_only_when_their_content_changes(installer, tmp_path, capfd):
    def result(edition):
        wheel(tmp_path / "links", "greet", "1.0", f"EDITION = {edition}")
        path = wheel(tmp_path, "front", "1.0", requires="greet")
        lines = ["--no-index", "--find-links links", path.name]
        job = Job("needs", mapper=version_of_greet, requirements=lines)
        return list(job.run("in.txt", runner="inline")), capfd.readouterr().err

    pairs, said = result(1)
    assert (pairs, f"installing them with {installer}" in said) == ([("1.0", 1)], True)
    assert result(1) == (pairs, "")
    assert result(2)[0] == [("1.0", 2)]
    assert "greet" not in sys.modules


@pytest.mark.long
@slow
@pytest.mark.parametrize(
    "line",
    [
        "front[fast] @ {url}",
        "my wheels/{name}[fast] ; python_version >= '3.11'",
    ],
)
def test_a_rebuilt_wheel_is_used_with_its_extras_offline(line, installer, tmp_path, monkeypatch):
    monkeypatch.setenv("UV_OFFLINE", "1")
    monkeypatch.setenv("PIP_NO_INDEX", "1")
    # Configure uv too, because pip is chosen if only pip has settings.
    monkeypatch.setenv("UV_FIND_LINKS", str(tmp_path))
    absent = wheel(tmp_path, "absent", "1", requires="unknown")
    for edition in "1", "2":
        wheel(tmp_path / "links", "greet", edition, f"EDITION = {edition}")
        path = wheel(tmp_path / "my wheels", "front", "1", "", f"greet=={edition}; extra == 'fast'")
        lines = [line.format(url=path.as_uri(), name=path.name), f"{absent} ; os_name == 'none'"]
        lines.append(f"-f {(tmp_path / 'links').as_uri()}")
        job = Job("needs", mapper=version_of_greet, requirements=lines)
        assert list(job.run("in.txt", runner="inline")) == [(edition, int(edition))]


@pytest.mark.long
@pytest.mark.parametrize("has_pip", [True, False])
def test_packages_are_installed_from_the_source_in_pip_conf(has_pip, tmp_path, monkeypatch, capfd):
    hide_installer_settings(monkeypatch)
    monkeypatch.setenv("UV_OFFLINE", "1")
    wheel(tmp_path / "private", "greet", "7.0")
    Path("pip.conf").write_text(f"[install]\nno-index = yes\nfind-links = {tmp_path}/private")
    if not has_pip:
        monkeypatch.setattr(installers, "_pip", lambda: None)
    monkeypatch.setattr(installers, "_pip_files", lambda: [tmp_path / "pip.conf"])
    monkeypatch.setenv("PIP_CONFIG_FILE", str(tmp_path / "pip.conf"))
    job = Job("needs", mapper=version_of_greet, requirements=["greet"])
    assert list(job.run("in.txt", runner="inline")) == [("7.0", 1)]
    assert f"with {'pip' if has_pip else 'uv'} into" in capfd.readouterr().err


@pytest.mark.long
@slow
def test_tasks_share_one_installation_and_other_jobs_do_not_see_it(tmp_path, capfd):
    lines = ["--no-index", str(wheel(tmp_path, "greet", "2.0"))]
    job = Job("needs", mapper=version_of_greet, requirements=lines, task_per_file=True)
    inputs = [shutil.copy("in.txt", f"{number}.txt") for number in range(2)]
    assert list(job.run(*inputs, processes=2)) == 2 * [("2.0", 1)]
    assert capfd.readouterr().err.count("installing them with") == 1
    with pytest.raises(JobFailed, match="No module named 'greet'"):
        Job("other", mapper=version_of_greet, max_attempts=1).run("in.txt")


@pytest.mark.long
@slow
def test_programs_and_job_files_find_the_requirements(tmp_path):
    Path("r.txt").write_text(f"--no-index\n{wheel(tmp_path, 'greet', '3.0').name}\n")
    run("--mapper", "sh -c 'read line; greet'", "--requirements", "r.txt")
    assert output().strip() == "3.0"
    shutil.rmtree("out")
    Path("job.py").write_text(
        "import greet, mapreduce\n"
        "job = mapreduce.Job('a', mapper=lambda k, v: [(v, greet.__version__)])"
    )
    run("job.py", "--requirements", "r.txt")
    assert (output(), len(installations())) == ("a\t3.0\n", 1)


@slow
def test_a_failed_installation_shows_why_and_leaves_nothing():
    job = Job(
        "needs", mapper=version_of_greet, requirements=["--no-index", "greet"], max_attempts=1
    )
    with pytest.raises(JobFailed, match=r"(?s)could not install the job's requirements.*greet"):
        job.run("in.txt")
    assert installations() == []


@pytest.mark.long
@slow
# A forked command has a child from the start, which the test would mistake for the installer.
@pytest.mark.spawns
def test_installation_starts_afresh_after_a_killed_installation(tmp_path):
    Path("r.txt").write_text(f"--no-index\n{wheel(tmp_path, 'greet', '3.0').name}\n")
    os.mkfifo("never")  # the installer blocks when it reads this pipe as its constraints file
    words = ["--mapper", "sh -c 'read line; greet'", "--requirements", "r.txt"]
    command = [sys.executable, "-m", "mapreduce", "run", *words, "in.txt", "-o", "killed"]
    stuck = {"PIP_CONSTRAINT": str(tmp_path / "never"), "UV_CONSTRAINT": str(tmp_path / "never")}
    with subprocess.Popen([*command, "--runner", "inline"], env=os.environ | stuck) as killed:
        [child] = wait_until(psutil.Process(killed.pid).children, "the installer")
        killed.kill()
        child.send_signal(signal.SIGKILL)
        killed.wait(DEADLINE_S)
    [left] = installations()
    (cache_folder() / left / "site-packages/greet.py").write_text("half a modu")
    run(*words)
    assert (output().strip(), installations()) == ("3.0", [left.removesuffix(".building")])
