"""Takes the README's picture of the dashboard: the demo's word count, during which a worker dies.

`make picture` runs it. It needs the browser chromium.
"""

import shutil
import signal

from playwright.sync_api import sync_playwright

from docs._website import ROOT
from examples import demo
from mapreduce import Cluster
from mapreduce.cluster.launch import processes

PICTURE = ROOT / "docs/_pictures/dashboard.png"
WIDTH, HEIGHT = 1100, 1000
MARGIN = 8
JOB, VICTIM = "wordcount", "w2"
DEADLINE_S = 120.0
HIDDEN = "#result"
"""The CSS selector of the result preview, which is hidden because it shows a temporary path."""


def main() -> None:
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if not chromium:
        raise SystemExit("the picture needs the browser chromium: apt-get install chromium")
    with demo.temporary_shell() as shell:
        link = demo.start_cluster(shell, nodes=3)
        victim = demo.process_of(shell, VICTIM)
        demo.copy_library(shell.folder / "python")
        shell.run("dynamo put -r python/ /python && mapreduce examples wordcount > wc.py")
        shell.run(f"mapreduce new_job {JOB} wc.py --input /python -o /out/{JOB} --reducers 4")
        with Cluster(shell.folder / "cluster.ini") as cluster:
            job = cluster.job(JOB)
            job.run()
            processes.wait_for(lambda: job.record()["map"]["done"] >= 4, DEADLINE_S)
        victim.signal(signal.SIGKILL)
        shell.run(f"mapreduce status {JOB} --wait")
        photograph(link.replace("/?", f"/jobs/{JOB}?"), chromium)
    print(f"wrote {PICTURE}")


def photograph(url: str, chromium: str) -> None:
    """Save a screenshot of the page, from the top to the end of the timeline."""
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
