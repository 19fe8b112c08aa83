"""The dashboard in a real browser: a job is watched, paused, killed and run again."""

import io
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect, sync_playwright

from dynamo import files, keyfiles
from dynamo.cli import options
from dynamo.cli.jobs import job_creation
from dynamo.cli.options import open_store
from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.running import running
from tests.support.waiting import DEADLINE_S

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
WIDTHS = (360, 1600)
PAGES = ("/jobs", "/jobs/wc", "/jobs/wc/runs", "/cluster", "/data", "/data/item?key=/line")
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
    config = write_config(folder, workers=1, slots=1, settings="keys = keys")
    assert config.keys
    source = folder / "job.py"
    source.write_text(JOB.format(may_end=str(folder / "may-end")))
    with running(config), keyfiles.used(config.keys / keyfiles.SERVER_KEY):
        with open_store(config) as store:
            files.write(store, "/line", io.BytesIO(b"to be\n"))
        to = options.open_cluster(config)
        job_creation.described(to, "wc", source, ("/line",), "/out/wc", {"reducers": 1}).create()
        to.close()
        yield config


@contextmanager
def dashboard(config: ClusterConfig) -> Iterator[str]:
    """Run `mapreduce ui`, and yield the link that it prints."""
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


@contextmanager
def chromium() -> Iterator[Browser]:
    expect.set_options(timeout=DEADLINE_S * 1000)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"])
        yield browser
        browser.close()


def press(page: Page, action: str) -> None:
    """Click an action's button, and confirm the dialog that opens."""
    page.get_by_role("button", name=f"{action}…").click()
    page.get_by_role("dialog", name=action).get_by_role("button", name=action, exact=True).click()


@pytest.mark.long
def test_dashboard_starts_pauses_kills_and_reruns_a_job_with_live_updates(
    config: ClusterConfig,
) -> None:
    with dashboard(config) as link, chromium() as browser:
        page = browser.new_page()
        faults: list[str] = []
        page.on("pageerror", lambda error: faults.append(str(error)))
        page.on("console", lambda message: faults.append(message.text))
        page.goto(link)
        page.get_by_role("link", name="wc").click()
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
        for width in WIDTHS:
            for address in PAGES:
                page.set_viewport_size({"width": width, "height": 800})
                page.goto(f"{link.partition('/?')[0]}{address}")
                assert page.evaluate("document.documentElement.scrollWidth") == width
        assert faults == []
