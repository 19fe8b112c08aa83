"""The password, token or signature in a URL reaches neither a cluster's store nor a message."""

import base64
import http.server
import json
import re
import threading
import traceback
from contextlib import closing, contextmanager

import fsspec.config
import pytest

from dynamo import passwords
from dynamo.errors import DynamoError
from mapreduce import Cluster, Dataset, Job
from mapreduce.cluster import url_passwords
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.data.slices import InputSpec
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError
from tests.cli.cluster.keyed_commands import dynamo, mapreduce
from tests.mapreduce import logins
from tests.support.running import running

SECRET = "red-kite-42"
TOKEN = "a1B2" * 5


def closed_url(scheme):
    return f"{scheme}://ann:{SECRET}@127.0.0.1:{free_ports(1)[0]}/a.txt"


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("https://ann:a%20b@host/x", "https://ann:***@host/x"),
        ("ftp://ann:1234@[::1]:21/a@b", "ftp://ann:***@[::1]:21/a@b"),
        ("sftp://ann:two words@host", "sftp://ann:***@host"),
        ("zip://a.csv::http://:token@host/all.zip", "zip://a.csv::http://:***@host/all.zip"),
        ("ftp://ann@example.org:x@host/a", "ftp://ann@example.org:***@host/a"),
        ("s3://AKIA1:a/b+c@bucket/x", "s3://AKIA1:***@bucket/x"),
        (f"git+https://{TOKEN}:x-oauth-basic@host", "git+https://***:x-oauth-basic@host"),
        (f"https://host/a?sv=1&sig={TOKEN}&sp=r", "https://host/a?sv=1&sig=***&sp=r"),
        (f"'http://host?X-Amz-Signature={TOKEN}'", "'http://host?X-Amz-Signature=***'"),
        ("jdbc:mysql://host/db;user=ann;Password=x", "jdbc:mysql://host/db;user=ann;Password=***"),
        ("https://ann:${PASSWORD}@host/a?sig=${SIGNATURE}&password=${PASSWORD}", None),
        (f"https://host/prices?token=ETH&page_token={TOKEN}", None),
        (f"abfs://{TOKEN}@account/a", None),
        ("http://localhost:80/a@b", None),
        ("ftp://ann@host:21/a:b@c", None),
        ("'ftp://ann@host:21' is down; ask bo@host", None),
        ("git+ssh://git@host:org/repo@main", None),
        ("http://host:8080?to=ann@host", None),
        ("'http://host:80' is down; ask ann@host", None),
        ("abfs://container@account/a", None),
        ("github://org:repo@main/a.csv", None),
    ],
)
def test_only_passwords_are_hidden(url, shown):
    assert (passwords.is_in(url), passwords.hidden(url)) == (bool(shown), shown or url)


@pytest.mark.slow
def test_cluster_refuses_a_password_and_stores_nothing(common_cluster):
    url = closed_url("ftp")
    with_variable = url.replace(SECRET, "${PASSWORD}")
    signed = f"http://127.0.0.1:{free_ports(1)[0]}/a.txt?sig={SECRET}"
    with Cluster(common_cluster.path) as cluster:
        before = list(cluster.store.list("job:"))
        for submit in (
            lambda: cluster.run(Job("in", reducers=0), f"zip://a::{url}.zip"),
            lambda: cluster.run(Job("out", reducers=0), "range:1", url),
            lambda: cluster.run(Job("set", reducers=0, params={"db": url}), "range:1"),
            lambda: cluster.run(Job("set", reducers=0, params={"db": url + "/{n}$"}), "range:1"),
            lambda: cluster.run(Job("pip", reducers=0, requirements=[f"-i {url}"]), "range:1"),
            lambda: Dataset.from_items([1]).write(url, cluster=cluster),
            lambda: cluster.run(Job("out", reducers=0), "range:1", output=with_variable),
            lambda: cluster.run(Job("in", reducers=0), signed),
            lambda: cluster.run(Job("set", reducers=0, params={"link": signed}), "range:1"),
        ):
            with pytest.raises(JobError, match="every user of the cluster can read") as raised:
                submit()
            assert SECRET not in f"{raised.value} {raised.value!r}"
        spec = JobSpec(name="plain", inputs=(InputSpec(url),), output="/out")
        with closing(Connection(common_cluster.master_addresses.values())) as master:
            for call in master.new_job, master.submit_job:
                with pytest.raises(DynamoError, match="every user of the cluster can read"):
                    call(spec, b"")
        assert list(cluster.store.list("job:")) == before


@pytest.mark.parametrize(
    "line", ["--extra-index-url https://{}@host/simple", "a @ git+https://{}@host/a@v1"]
)
def test_requirements_may_have_a_variable_but_no_password(line):
    def check(login):
        text = f"numpy\n{line.format(login)}"
        url_passwords.check(JobSpec(name="job", inputs=(), output="/out", requirements=text))

    for login in "ann", "ann:${TOKEN}", "${USER}:${TOKEN}", "${TOKEN}:x-oauth-basic":
        check(login)
    for login in "oauth2accesstoken", "ann.miller%40example.com", "${PRIVATE_INDEX_ACCESS_TOKEN}":
        check(login)
    token = "ghp_" + "a1B2" * 9
    for login in f"ann:{token}", token, f"{token}:", f"{token}:x-oauth-basic":
        with pytest.raises(JobError, match="--env TOKEN") as raised:
            check(login)
        assert token not in f"{raised.value} {raised.value!r}"


@contextmanager
def web_server():
    """Yield the URL of a file that needs a password."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_HEAD(self):
            login = base64.b64encode(f"ann:{SECRET}".encode()).decode()
            is_known = self.headers["Authorization"] == f"Basic {login}"
            self.send_response(401 if not is_known else 200 if self.path == "/a.txt" else 404)
            self.send_header("Content-Length", "6")
            self.end_headers()

        def do_GET(self):
            self.do_HEAD()
            self.wfile.write(b"hello\n")

        def log_message(self, *arguments):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield f"http://ann:{SECRET}@127.0.0.1:{server.server_port}/a.txt"
        finally:
            server.shutdown()
            thread.join()


def refusal(url, cluster):
    with pytest.raises(JobError) as raised:
        cluster.run(Job("refused", reducers=0), "range:1", output=url)
    return str(raised.value)


@pytest.mark.long
@pytest.mark.spawns
def test_remedies_of_the_refusal_work(common_cluster, tmp_path, monkeypatch):
    (tmp_path / "a.txt").write_text("hello\n")
    with web_server() as web_url, logins.ftp_server() as ftp, Cluster(common_cluster.path) as other:
        line = re.search("`(machine .*?)`", refusal(web_url, other))[1]
        for placeholder, value in ("HOST", "127.0.0.1"), ("USER", "ann"), ("PASSWORD", SECRET):
            line = line.replace(placeholder, value)
        (tmp_path / ".netrc").write_text(line)
        (tmp_path / ".netrc").chmod(0o600)
        password = re.search("ann:(.*)@", ftp.address)[1]
        content, name = re.search(r"write (.*) into ~/(\S+),", refusal(ftp.address, other)).groups()
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(content.replace("PASSWORD", password))
        monkeypatch.setenv("HOME", str(tmp_path))
        monkeypatch.delenv("FSSPEC_CONFIG_DIR", raising=False)
        monkeypatch.setitem(
            fsspec.config.conf, "ftp", json.loads((tmp_path / name).read_text())["ftp"]
        )

        urls = [
            web_url.replace(f"ann:{SECRET}@", ""),
            f"{ftp.address.replace(f':{password}', '')}{tmp_path}/a.txt",
        ]
        config = write_config(tmp_path, nodes=1, workers=1, slots=1)
        with running(config), Cluster(config.path) as cluster:
            for url in urls:
                assert Dataset.read(url).collect(cluster=cluster) == ["hello"]


@pytest.mark.slow
@pytest.mark.parametrize("scheme", ["http", "ftp", "unknown"])
def test_errors_without_a_cluster_hide_the_password(scheme, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    url = closed_url(scheme)
    for action in Dataset.read(url).count, lambda **o: Dataset.from_items([1]).write(url, **o):
        with pytest.raises((DynamoError, OSError)) as raised:
            action(runner="inline")
        assert SECRET not in "".join(traceback.format_exception(raised.value))
    for result in (
        mapreduce("run", "--mapper", "cat", url, "-o", "out", "--runner", "inline"),
        dynamo("backup", url, "--list"),
    ):
        assert result.exit_code and "ann:***@" in result.output
        assert SECRET not in result.output


@pytest.mark.slow
def test_missing_file_and_descriptions_hide_the_password():
    with web_server() as url:
        dataset = Dataset.read(url)
        assert dataset.collect(runner="inline") == ["hello"]
        assert SECRET not in repr(dataset)
        with pytest.raises(JobError) as raised:
            Dataset.read(f"{url}.missing").count(runner="inline")
        assert SECRET not in "".join(traceback.format_exception(raised.value))
