"""The built website works in a browser without a server. CI builds it with `make docs`."""

import importlib.util
import re
import shutil
import subprocess
import sys

import pytest
from playwright.sync_api import expect, sync_playwright

from docs._website import ROOT, check, pages
from tests.support.manual import anchor_of, prose
from tests.support.waiting import DEADLINE_S

CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not CHROMIUM, reason="needs the browser chromium"),
    pytest.mark.skipif(not importlib.util.find_spec("sphinx"), reason="needs the extra docs"),
]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("build")
    subprocess.run([sys.executable, "-m", "docs._website", folder], cwd=ROOT, check=True)
    return folder / "site"


@pytest.fixture
def page():
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=CHROMIUM)
        page = browser.new_page(viewport={"width": 1366, "height": 768})
        page.set_default_timeout(DEADLINE_S * 1000)
        yield page


def test_headings_have_the_anchors_that_they_have_on_github(site):
    for name in pages.read(ROOT):
        html = (site / pages.name_on_site(name)).with_suffix(".html").read_text("utf-8")
        headings = re.findall(r"(?m)^#+ (.*)", prose(ROOT / name))
        assert set(map(anchor_of, headings)) <= check.Page(html).anchors, name


def test_the_search_finds_pages_names_and_commands_without_a_server(site, page):
    requests, errors = [], []
    page.on("request", lambda request: requests.append(request.url))
    page.on("pageerror", lambda error: errors.append(error))
    for words, address in [
        ("quota", "docs/operating/folders.html"),
        ("reduce_by_key", "#mapreduce.Dataset.reduce_by_key"),
        ("groupby", "docs/reference/dataset-methods.html"),
        ("dynamo undelete", "#dynamo-undelete"),
    ]:
        page.goto((site / "index.html").as_uri())
        page.get_by_placeholder("Search").fill(words)
        page.keyboard.press("Enter")
        result = page.locator(f'#search-results a[href$="{address}"]').first
        expect(result).to_be_visible(timeout=DEADLINE_S * 1000)
    assert errors == []
    assert [url for url in requests if not url.startswith(("file:", "data:"))] == []


@pytest.mark.parametrize(
    "name", ["index", "ARCHITECTURE", "docs/guides/getting-started", "docs/internals/papers"]
)
def test_pages_need_no_horizontal_scrolling_on_a_laptop_screen(name, site, page):
    page.goto((site / f"{name}.html").as_uri())
    too_wide = "all => all.filter(x => x.scrollWidth > x.clientWidth).map(x => x.innerText)"
    assert page.locator("html, pre, .table-wrapper").evaluate_all(too_wide) == []


def test_source_link_of_a_method_leads_to_its_definition(site, page):
    page.goto((site / "docs/reference/api/mapreduce.Dataset.html").as_uri())
    page.locator('[id="mapreduce.Dataset.collect"]').get_by_text("[source]").click()
    expect(page.locator(":target")).to_contain_text("def collect(", timeout=DEADLINE_S * 1000)
