"""Fixtures that invoke the commands, on an in-memory store or on a real cluster."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main
from dynamo.config import ClusterConfig
from dynamo.store import MemoryStore
from mapreduce.cluster.launch.loopback import write_config
from tests.support.running import running

TEXT = "to be or not to be\nthat is the question\n" * 50
ONE_NODE = "[node n1]\naddress = 127.0.0.1:7401\n"


Call = Callable[..., Result]


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


@pytest.fixture
def dynamo(
    tmp_path: Path, store: MemoryStore, monkeypatch: pytest.MonkeyPatch
) -> Callable[..., Result]:
    """Return a function that runs `dynamo` on the in-memory store, beside a cluster.ini."""
    (tmp_path / "cluster.ini").write_text(ONE_NODE)
    monkeypatch.chdir(tmp_path)

    def call(*arguments: str, stdin: bytes | None = None) -> Result:
        return CliRunner().invoke(
            dynamo_main, [str(a) for a in arguments], obj=lambda config: store, input=stdin
        )

    return call


@pytest.fixture(scope="module")
def config(
    common_cluster: ClusterConfig, tmp_path_factory: pytest.TempPathFactory
) -> ClusterConfig:
    """Return the configuration of a running cluster that stores the file /texts/hamlet."""
    put_hamlet(common_cluster, tmp_path_factory.mktemp("texts"))
    return common_cluster


def with_hamlet(
    folder: Path, nodes: int, patient: bool = True, settings: str = ""
) -> Iterator[ClusterConfig]:
    config = write_config(
        folder, nodes=nodes, workers=2, slots=1, settings=f"fsync = no\n{settings}"
    )
    with running(config, patient=patient):
        put_hamlet(config, folder)
        yield config


def put_hamlet(config: ClusterConfig, folder: Path) -> None:
    (folder / "hamlet").write_text(TEXT)
    arguments = ["put", str(folder / "hamlet"), "/texts/", "--config", str(config.path)]
    assert CliRunner().invoke(dynamo_main, arguments).exit_code == 0


@pytest.fixture
def mapreduce(config: ClusterConfig, monkeypatch: pytest.MonkeyPatch) -> Call:
    monkeypatch.setenv("DYNAMO_CONFIG", str(config.path))
    return lambda *arguments: CliRunner().invoke(main, [str(one) for one in arguments])


def done(result: Result) -> Result:
    assert result.exit_code == 0, result.output
    return result


def failed(result: Result, exit_code: int, text: str) -> None:
    assert result.exit_code == exit_code, result.output
    assert text in result.stderr
    assert "Traceback" not in result.stderr
