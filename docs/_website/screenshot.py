"""Takes the README's picture of the dashboard: the demo's word count, during which a worker dies.

`make picture` runs it. It needs the browser chromium.
"""

import shutil
import signal
import tempfile
from pathlib import Path

from playwright.sync_api import sync_playwright

from docs._website import ROOT
from dynamo.cli import options
from dynamo.config import ClusterConfig
from examples import demo
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.runners.cluster import transfers

PICTURE = ROOT / "docs/_pictures/dashboard.png"
WIDTH, HEIGHT = 1100, 1000
MARGIN = 8
VICTIM = "w2"
DEADLINE_S = 120.0
HIDDEN = "section:has(> h2 a[href^='/data/item'])"
"""The preview of the result, which names the temporary folder."""


def main() -> None:
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if not chromium:
        raise SystemExit("the picture needs the browser chromium: apt-get install chromium")
    with tempfile.TemporaryDirectory() as folder:
        config = write_config(Path(folder), slots=1, settings=demo.dashboard_setting())
        with demo.running(config) as cluster:
            with options.open_store(config) as store:
                transfers.upload(store, demo.library_uploads())
            record = demo.run_job(config, during=lambda: kill_worker(config, cluster))
            if record.state != "succeeded":
                raise SystemExit(f"the job has not succeeded: {record.error}")
            photograph(f"http://{config.ui}/jobs/{demo.JOB}", chromium)
    print(f"wrote {PICTURE}")


def kill_worker(config: ClusterConfig, cluster: ClusterProcesses) -> None:
    """Kill a worker when some maps are done."""
    master = options.open_master(config)
    [victim] = [process for server, process in cluster.running().items() if server.name == VICTIM]
    processes.wait_for(lambda: master.job_status(demo.JOB)["map"]["done"] >= 4, DEADLINE_S)
    victim.signal(signal.SIGKILL)


def photograph(url: str, chromium: str) -> None:
    """Save the page from its top to the end of the time line."""
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium)
        page = browser.new_page(
            viewport={"width": WIDTH, "height": HEIGHT}, device_scale_factor=1.5, bypass_csp=True
        )
        page.goto(url)
        page.add_style_tag(content=f"{HIDDEN} {{ display: none }}")
        box = page.locator("section:has(.timeline)").bounding_box()
        assert box
        height = box["y"] + box["height"] + MARGIN
        page.screenshot(path=PICTURE, clip={"x": 0, "y": 0, "width": WIDTH, "height": height})
        browser.close()


if __name__ == "__main__":
    main()
