"""The dashboard in a real browser. The tests share one cluster, dashboard and browser."""

import io
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

import pyarrow.parquet
import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect, sync_playwright

from dynamo import files, keyfiles
from dynamo.cli import options
from dynamo.cli.jobs import job_creation
from dynamo.cli.options import open_store
from dynamo.config import ClusterConfig
from mapreduce import Cluster, Dataset
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.errors import JobError
from tests.support.running import running
from tests.support.waiting import DEADLINE_S

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
WIDTHS = (390, 1600)
PAGES = ("/jobs", "/jobs/wc", "/jobs/wc/runs", "/cluster", "/data", "/data/item?key=/line")
ODD_NAME = " two  spaces <b>&amp;%41+#?'\".csv"
JOB = """
import pathlib, time
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        print("<b>the first line is</b>", value)
        while not pathlib.Path({may_end!r}).exists():
            time.sleep(0.05)
        yield value, 1

class MyReducer(Reducer): ...
"""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not CHROMIUM, reason="needs the browser chromium"),
]


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    """Start a cluster with keys, and create the job wc, which waits for the file `may-end`."""
    folder = tmp_path_factory.mktemp("cluster")
    config = write_config(folder, slots=1, settings="keys = keys\nfsync = no")
    assert config.keys
    source = folder / "job.py"
    source.write_text(JOB.format(may_end=str(folder / "may-end")))
    with running(config), keyfiles.used(config.keys / keyfiles.SERVER_KEY):
        with open_store(config) as store:
            files.write(store, "/line", io.BytesIO(b"to be\n"))
        create_job(config, "wc")
        yield config


def create_job(config: ClusterConfig, name: str) -> None:
    source = config.path.with_name("job.py")
    with closing(options.open_cluster(config)) as to:
        job_creation.described(
            to, name, source, ("/line",), f"/out/{name}", {"reducers": 1}
        ).create()


@pytest.fixture(scope="module")
def cluster(config: ClusterConfig) -> Iterator[Cluster]:
    with Cluster(config.path) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def link(config: ClusterConfig) -> Iterator[str]:
    """Run `mapreduce ui` in the foreground, and yield the first link that it prints."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    command = [sys.executable, "-m", "dynamo.cli.mapreduce", "ui", address]
    process = subprocess.Popen(
        [*command, "--config", str(config.path)], stdout=subprocess.PIPE, text=True
    )
    try:
        assert process.stdout
        yield process.stdout.readline().split()[-1]
    finally:
        process.terminate()
        process.communicate()
    assert process.returncode == 0


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    expect.set_options(timeout=DEADLINE_S * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        yield browser
        browser.close()


@pytest.fixture(scope="module")
def logged_in(browser: Browser, link: str) -> BrowserContext:
    context = browser.new_context(base_url=link.partition("?")[0])
    context.set_default_timeout(DEADLINE_S * 1000)
    context.request.get(link)
    return context


@pytest.fixture
def page(logged_in: BrowserContext) -> Iterator[Page]:
    """Open a tab, and fail the test if the tab reports an error."""
    faults: list[str] = []
    with logged_in.new_page() as page:
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.on("console", lambda message: faults.append(message.text))
        yield page
    assert faults == []


def at_each_width(page: Page) -> Iterator[None]:
    """Resize the window to each width, and check that the page does not scroll sideways."""
    for width in WIDTHS:
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") == width
        yield


def check_fits(page: Page) -> None:
    for _ in at_each_width(page):
        pass


def press(page: Page, action: str) -> None:
    """Click an action's button, and confirm the dialog that opens."""
    page.get_by_role("button", name=f"{action}…").click()
    page.get_by_role("dialog", name=action).get_by_role("button", name=action, exact=True).click()


@pytest.mark.long
def test_dashboard_starts_pauses_kills_and_reruns_a_job_with_live_updates(
    config: ClusterConfig, page: Page
) -> None:
    page.goto("/jobs")
    page.get_by_role("link", name="wc", exact=True).click()
    state = page.locator("main .state").first
    expect(state).to_have_text("new")

    press(page, "Start")
    expect(state).to_have_text("running")
    expect(page.locator(".log")).to_contain_text("<b>the first line is</b> to be")
    expect(page.locator(".timeline rect.running")).to_have_count(1)
    expect(page.locator(".graph .box .word")).to_have_text("running")
    press(page, "Pause")
    expect(state).to_have_text("paused")
    press(page, "Resume")
    expect(state).to_have_text("running")
    press(page, "Kill")
    expect(state).to_have_text("killed")

    (Path(config.path).parent / "may-end").touch()
    press(page, "Run again")
    expect(state).to_have_text("succeeded")  # the page updates without a reload
    expect(page.locator(".headline")).to_have_text(re.compile("Done in .*: 1 record"))
    expect(page.locator(".preview td")).to_have_text(["to be", "1"])
    expect(page.locator(".graph .box")).to_contain_text(["/line", "MyMapper"])
    expect(page.locator(".graph .box .word")).to_have_text("succeeded")
    expect(page.locator("th", has_text="Peak memory")).to_have_count(2)
    for address in PAGES:
        page.goto(address)
        check_fits(page)


def test_job_page_shows_its_own_records_and_links_to_its_output(
    cluster: Cluster, page: Page
) -> None:
    def write(word: str, output: str, **options: bool) -> str:
        written = Dataset.from_items([(word, 1)]).write(output, cluster=cluster, **options)
        return f"/jobs/{written.summary['job']}"

    first = write("first", "/out/a  <b>#/")
    second = write("second", "/out/a  <b>#/", overwrite=True)
    result = page.locator("#result")
    page.goto(first)
    expect(result.get_by_role("status")).to_contain_text("has written to /out/a  <b>#")
    expect(result.locator(".preview")).to_have_count(0)
    check_fits(page)

    page.goto(second)
    expect(result.locator("td")).to_have_text(["second", "1"])
    check_fits(page)
    page.locator("#about").get_by_role("link").click()
    expect(page.get_by_role("link", name="_SUCCESS")).to_be_visible()

    page.goto(write("be", "keys:count:"))
    result.get_by_role("link").click()
    expect(page.get_by_role("link", name="count:be")).to_be_visible()


def test_names_and_long_values_are_shown_as_they_are(cluster: Cluster, page: Page) -> None:
    values = [f"https://example.org/{'a' * 400}/{end}" for end in ("1", "2  <b>")]
    content = "".join(f"{value},1\n" for value in values)
    files.write(cluster.store, f"/odd/{ODD_NAME}", io.BytesIO(content.encode()))
    page.goto("/data?at=/odd/")
    file_link = page.locator("tbody a")
    assert file_link.inner_text() == ODD_NAME  # `inner_text` is the text as it is rendered
    file_link.click()
    cells = page.locator(".preview td:first-child")
    expect(cells).to_have_count(2)
    for _ in at_each_width(page):
        assert page.locator("h1").inner_text() == f"/odd/{ODD_NAME}"
        assert cells.all_inner_texts() == values
        for element in [*cells.all(), page.locator(".preview")]:
            assert element.evaluate("element => element.scrollWidth <= element.clientWidth")


def test_reload_shows_a_new_value_and_each_sibling_has_a_download(
    cluster: Cluster, page: Page
) -> None:
    cluster.store.put("dir/", b"old")
    page.goto("/data?at=dir/")
    page.get_by_role("link", name="dir/", exact=True).click()
    expect(page.locator("main pre")).to_have_text("old")
    for value in b"\0one", b"\0two":
        cluster.store.put("dir/", value, context={})
    page.reload()
    # A slow store may not have answered yet, but the page never shows the old value alone.
    assert "old" not in page.locator("main").inner_text() or "3 siblings" in page.content()
    links = page.get_by_role("link", name="Download this sibling")
    expect(links).to_have_count(3)
    replies = (page.request.get(link.get_attribute("href")) for link in links.all())
    assert {reply.body() for reply in replies} == {b"old", b"\0one", b"\0two"}


def test_long_line_is_wrapped_and_a_null_differs_from_a_string(
    cluster: Cluster, page: Page
) -> None:
    files.write(cluster.store, "/long.txt", io.BytesIO(b"a" * 3000))
    page.goto("/data/item?key=/long.txt")
    assert page.locator("main pre").evaluate("pre => pre.scrollWidth <= pre.clientWidth")
    content = io.BytesIO()
    pyarrow.parquet.write_table(pyarrow.table({"a": [None, "None"]}), content)
    files.write(cluster.store, "/nulls.parquet", io.BytesIO(content.getvalue()))
    page.goto("/data/item?key=/nulls.parquet")
    expect(page.locator(".preview td")).to_have_text(["null", "None"])
    expect(page.locator(".preview td i")).to_have_count(1)


@pytest.mark.long
def test_double_click_starts_a_job_once(
    config: ClusterConfig, cluster: Cluster, page: Page
) -> None:
    create_job(config, "twice")
    page.goto("/jobs/twice")
    page.get_by_role("button", name="Start…").click()
    page.get_by_role("dialog").get_by_role("button", name="Start", exact=True).dblclick(delay=20)
    expect(page.locator("main .state").first).to_have_text(re.compile("running|succeeded"))
    with suppress(JobError):  # the job has ended if another test has created `may-end`
        cluster.job("twice").kill()


@pytest.mark.long
def test_long_listing_leads_back_to_its_earlier_pages(cluster: Cluster, page: Page) -> None:
    cluster.store.multi_put({f"a&b {number:03d}": b"" for number in range(250)})
    page.goto("/data?at=a%26b")
    steps = ("Next", 100), ("Next", 200), ("Previous", 100), ("First", 0)
    for label, number in steps:
        page.get_by_role("link", name=f"{label} page").first.click()
        expect(page.locator("tbody a").first).to_have_text(f"a&b {number:03d}")
        check_fits(page)


@pytest.mark.long
def test_focus_stays_on_a_job_while_other_jobs_come_and_go(
    config: ClusterConfig, cluster: Cluster, page: Page
) -> None:
    page.goto("/jobs")
    chosen = page.get_by_role("link", name="wc", exact=True)
    chosen.focus()
    create_job(config, "newer")
    expect(page.locator("tbody a").first).to_have_text("newer")
    assert page.locator(":focus").inner_text() == "wc"
    cluster.job("newer").remove()
    expect(page.get_by_role("link", name="newer")).to_have_count(0)
    page.keyboard.press("Enter")
    expect(page.locator("h1")).to_have_text("wc")


def test_used_link_points_to_the_output_of_the_running_command(
    browser: Browser, logged_in: BrowserContext, link: str
) -> None:
    with browser.new_page() as stranger:
        stranger.goto(link)
        expect(stranger.locator("body")).to_contain_text("Open the last link in the output")


def test_stopped_servers_are_shown_as_faults(config: ClusterConfig, page: Page) -> None:
    page.goto("/jobs")
    page.get_by_role("link", name="wc", exact=True).focus()
    ClusterProcesses(config).down(lambda line: None, only=["worker-w3", "node-n3"])
    problems = page.locator("#problems")
    expect(problems).to_contain_text("worker w3")
    expect(problems).to_contain_text("n3")
    assert page.locator(":focus").inner_text() == "wc"
    check_fits(page)

    problems.get_by_role("link").click()
    expect(page.locator(".headline")).to_contain_text(re.compile("2 of 3 nodes.*2 of 3 workers"))
    expect(page.locator("section.scroll .state.down")).to_have_text(["no answer", "stopped"])
    check_fits(page)
