"""The plugins, settings and fixtures that apply to every test."""

import gc
import os
import signal
import sys
import tempfile
from collections.abc import Generator, Iterator

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers

from dynamo import keyfiles
from tests.support import forks, running

pytest_plugins = [
    "tests.plugins.alone",
    "tests.plugins.budget",
    "tests.plugins.collecting",
    "tests.plugins.common_cluster",
    "tests.plugins.costs",
    "tests.plugins.leaks",
    "tests.plugins.order",
    "tests.plugins.reports",
    "tests.plugins.skips",
]
# Failed assertions in these support modules show their values, as those in tests do.
pytest.register_assert_rewrite(
    "tests.cli.cluster.restart.restarting",
    "tests.cli.cluster.restart.upgrading",
    "tests.dynamo.net.nodes",
    "tests.integration.on_hosts",
    "tests.integration.reused_jobs",
    "tests.mapreduce.cluster.master.dying_masters",
    "tests.mapreduce.cluster.wordcount",
    "tests.mapreduce.conformance.checks",
    "tests.mapreduce.conformance.module_checks",
    "tests.mapreduce.conformance.sales_job",
    "tests.mapreduce.data.outputs.commits",
    "tests.mapreduce.data.outputs.table_updates",
    "tests.mapreduce.engine.usercode.isolation.task_runner",
    "tests.mapreduce.executor.programs",
    "tests.mapreduce.features.reuse.compared_runs",
    "tests.mapreduce.features.reuse.rows",
    "tests.support.environments",
)

# The simulations create millions of small objects but few reference cycles, so running the garbage
# collector less often saves 5% of their time.
gc.set_threshold(50_000, 20, 100)

# Hypothesis's time limits are off because a busy machine can be slow. pytest's own timeout catches
# tests that hang. Each run draws the same examples.
settings.register_profile(
    "repeatable",
    max_examples=50,
    derandomize=True,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile("short", settings.get_profile("repeatable"), max_examples=25)
settings.register_profile("thorough", settings.get_profile("repeatable"), max_examples=200)


ID_CHARACTERS = 1000
PARENTS = pytest.StashKey[forks.ForkServers]()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--spawn", action="store_true", help="treat all tests as marked `spawns`")


def _reset_signals() -> None:
    """Reset signal handling so that child processes receive all signals.

    `nohup` ignores SIGHUP, and `&` in a script ignores SIGINT and SIGQUIT. Children inherit ignored
    signals but not handlers, so a no-op handler protects only pytest itself.
    """
    others = signal.SIGHUP, signal.SIGQUIT, signal.SIGTERM
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGINT, *others])
    signal.signal(signal.SIGINT, signal.default_int_handler)
    for number in others:
        if signal.getsignal(number) == signal.SIG_IGN:
            signal.signal(number, lambda number, frame: None)


def _keep_state_out_of_the_home_folder(config: pytest.Config) -> None:
    """Give `mapreduce up` a temporary state folder.

    A fixture would be too late, because some modules copy the environment when they are imported.
    """
    folder = tempfile.TemporaryDirectory(prefix="mapreduce-state-")
    config.add_cleanup(folder.cleanup)
    os.environ["XDG_STATE_HOME"] = folder.name


def pytest_sessionstart(session: pytest.Session) -> None:
    _reset_signals()
    _keep_state_out_of_the_home_folder(session.config)
    parents = session.config.stash[PARENTS] = forks.ForkServers()
    session.config.add_cleanup(parents.close)
    if sys.platform == "linux" and not session.config.getoption("spawn"):
        parents.install()
        parents.choose_for_templates()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    item.config.stash[PARENTS].are_used = not item.get_closest_marker("spawns")
    return (yield)


def pytest_make_parametrize_id(val: object, argname: str) -> str | None:
    """Shorten the id of a huge parameter, which pytest would print in full in every report."""
    if isinstance(val, str | bytes) and len(val) > ID_CHARACTERS:
        return f"{argname} of length {len(val)}"
    return None


def pytest_configure(config: pytest.Config) -> None:
    """Register the `spawns` mark and load a Hypothesis profile, a short one for `make test`."""
    from tests.plugins.collecting import is_quick  # pytest must be the first to import a plugin

    config.addinivalue_line("markers", "spawns: its processes start afresh, not as forks")
    default = "short" if is_quick(config) else "repeatable"
    settings.load_profile(config.getoption("--hypothesis-profile") or default)
    if examples := os.environ.get("FUZZ_EXAMPLES"):  # set by `make fuzz`
        settings.register_profile(
            "fuzz",
            settings.get_profile("repeatable"),
            derandomize=False,
            max_examples=int(examples),
        )
        settings.load_profile("fuzz")
    elif not config.getoption("--hypothesis-profile"):
        # Hypothesis would parse all imported modules for constants to draw. That takes seconds,
        # and makes a test's examples depend on what earlier tests have imported.
        providers._get_local_constants = lambda: providers._local_constants


@pytest.fixture(scope="session", autouse=True)
def no_cache_in_the_home_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))
        yield


@pytest.fixture(autouse=True)
def shared_clusters_are_restored(no_process_is_left: None) -> Iterator[None]:
    """Restore the shared clusters after each test, so that a failure can't affect later tests."""
    yield
    for config, cluster in running.clusters:
        running.restore(config, cluster)


@pytest.fixture(scope="module", autouse=True)
def reset_access_key() -> None:
    """Forget the process-wide access key that a command in an earlier module may have selected."""
    keyfiles.use(None)


@pytest.fixture
def no_hedged_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable hedged requests, for tests that count requests or expect them at a specific node."""
    monkeypatch.setattr("dynamo.net.client.hedged_requests.MIN_WAIT_S", float("inf"))
    # On a busy machine, a large reply arrives slowly, and later gets would avoid its sender.
    monkeypatch.setattr("dynamo.net.client.hedged_requests.SLOW_REPLY_S", float("inf"))


@pytest.fixture(autouse=True)
def reset_one_time_warnings() -> None:
    """Reset the once-per-process warnings, which an earlier test may have triggered."""
    for name in "features.environments.masking", "runners.cluster.connections":
        if module := sys.modules.get(f"mapreduce.{name}"):
            module._warn_once.cache_clear()
