"""An input's URL takes a secret from the job's `env`, which is neither stored nor shown."""

import functools
import http.server
import threading
import traceback
import zipfile

import pytest

from mapreduce import Cluster, Dataset, Job
from mapreduce.errors import JobError
from tests.cli.cluster.keyed_commands import mapreduce
from tests.mapreduce import logins

pytestmark = pytest.mark.slow

SECRET = "red-kite-42"
INLINE = {"runner": "inline", "env": {"SIG": SECRET}}
ROWS = [{"n": 1}, {"n": 2}]


class Signed(http.server.SimpleHTTPRequestHandler):
    """Serves a file only if the secret is the URL's first folder or its signature."""

    def send_head(self):
        unsigned = self.path.removeprefix(f"/{SECRET}").removesuffix(f"?sig={SECRET}")
        if unsigned == self.path:
            return self.send_error(403)
        self.path = unsigned
        return super().send_head()

    def log_message(self, *arguments):
        pass


@pytest.fixture
def site(tmp_path):
    (tmp_path / "rows").mkdir()
    (tmp_path / "rows/a.csv").write_text("n\n1\n2\n")
    with zipfile.ZipFile(tmp_path / "all.zip", "w") as archive:
        archive.write(tmp_path / "rows/a.csv", "a.csv")
    handler = functools.partial(Signed, directory=tmp_path)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


@pytest.mark.parametrize("path", ["/rows/a.csv?sig=${SIG}", "/all.zip?sig=${SIG}", "/${SIG}/rows/"])
def test_tasks_read_the_file_but_see_the_variable(path, site):
    assert Dataset.read(site + path).collect(**INLINE) == ROWS
    [(name, _)] = Dataset.read(site + path, format="whole").collect(**INLINE)
    assert name.startswith(site + path)


def test_password_of_a_login_may_be_a_variable(site, tmp_path):
    with logins.ftp_server() as ftp:
        password = ftp.address.rpartition("@")[0].rpartition(":")[2]
        url = f"{ftp.address.replace(password, '${SIG}')}{tmp_path}"
        for path in f"{url}/rows", f"zip://*.csv::{url}/all.zip":
            assert Dataset.read(path).collect(runner="inline", env={"SIG": password}) == ROWS


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("/${SIG}/missing.csv", r"no input .*\$\{SIG\}/missing"),
        ("/rows/a.csv?sig=${UNDECLARED}", r"403.*if \$\{UNDECLARED\} is a variable, add it to env"),
        ("/day=${SIG}/a.csv", "hides a partition folder"),
    ],
)
def test_errors_show_no_value(path, message, site, monkeypatch):
    monkeypatch.setenv("UNDECLARED", SECRET)
    with pytest.raises(JobError, match=message) as raised:
        Dataset.read(site + path).count(**INLINE)
    assert SECRET not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize("sign", "/?#")
def test_password_that_would_end_the_login_is_refused_and_not_shown(sign, site):
    url = site.replace("http://", "ftp://127.0.0.1:${SIG}@") + "/rows"
    with pytest.raises(JobError, match=r"login of .* contains /, \? or #") as raised:
        Dataset.read(url).count(runner="inline", env={"SIG": f"{SECRET}{sign}7"})
    assert SECRET not in "".join(traceback.format_exception(raised.value))


def test_cluster_reads_a_signed_link_and_stores_no_signature(site, common_cluster):
    url = site + "/rows/a.csv?sig=${SIG}"
    env = {"SIG": SECRET}
    with Cluster(common_cluster.path) as cluster:
        rows = Dataset.read(url).sort(key="n")
        assert rows.collect(cluster=cluster, env=env, reuse=True) == ROWS
        options = "--mapper", "cat", "--input", url, "-o", "/signed", "--env", f"SIG={SECRET}"
        for words in ("new_job", "signed", *options), ("run_job", "signed", "--wait"):
            result = mapreduce(*words, "--config", common_cluster.path)
            assert result.exit_code == 0, result.output
        with pytest.raises(JobError, match="403"):
            cluster.run(Job("unsigned", reducers=0), url)
        readings = cluster.store.multi_get(cluster.store.list("")).values()
        assert not any(SECRET.encode() in value for read in readings for value in read.values)


def test_planning_uses_the_variables(site, monkeypatch):
    statuses = []
    monkeypatch.setattr(Signed, "log_request", lambda self, status: statuses.append(status))
    url = site + "/rows/a.csv?sig=${SIG}"
    joined = Dataset.range(3).map(lambda n: {"n": n}).join(Dataset.read(url), on="n")
    assert joined.filter("n > 0").take(5, **INLINE) == ROWS
    joined.explain(**INLINE)
    assert 403 not in statuses
    options = "--mapper", "cat", url, "-o", "unused", "--env", f"SIG={SECRET}"
    result = mapreduce("run", *options, "--dry-run")
    assert result.exit_code == 0, result.output


def test_update_warns_that_it_can_not_sample_a_signed_link(site, common_cluster, tmp_path):
    source = tmp_path / "job.py"
    source.write_text(
        "from mapreduce import Dataset\n"
        "job = Dataset.read().map(lambda row: {'twice': row['n'] * 2})\n"
    )
    url = site + "/rows/a.csv?sig=${SIG}"
    config = "--config", common_cluster.path
    options = str(source), "--input", url, "-o", "/updated", "--env", f"SIG={SECRET}"
    result = mapreduce("new_job", "updated", *options, *config)
    assert result.exit_code == 0, result.output
    result = mapreduce("run_job", "updated", "--update", "--dry-run", *config)
    assert "create the job with --replace and --env SIG" in result.output
