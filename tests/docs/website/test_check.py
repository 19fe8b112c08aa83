"""The website check detects dead links, external resources and gaps in the reference."""

import json

import pytest

from docs._website import api, check, commands


@pytest.mark.parametrize(
    ("html", "problem"),
    [
        ('<a href="../index.html#top">', None),
        ('<a href="#">', None),
        ('<a href="https://example.org/">', None),
        ('<link href="../style.css?v=1">', None),
        ('<a href="../index.html#bottom">', "dead link"),
        ('<a href="#top">', "dead link"),
        ('<a href="/index.html">', "dead link"),
        ('<img src="picture.png">', "dead link"),
        ('<script src="https://example.org/a.js"></script>', "another host"),
        ('<link href="//example.org/font.css">', "another host"),
    ],
)
def test_site_check_reports_dead_links_and_resources_from_other_hosts(html, problem, tmp_path):
    files = {"index.html": '<h1 id="top">', "docs/page.html": html, "style.css": ""}
    (tmp_path / "docs").mkdir()
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    pages = {name: check.Page(text) for name, text in files.items()}
    found = list(check.bad_addresses(tmp_path, pages))
    assert [problem in one for one in found] == ([True] if problem else [])


@pytest.mark.slow
def test_site_check_reports_missing_and_private_names_in_the_reference(tmp_path):
    names = {*api.public_names(), "mapreduce.Job._pickled"} - {"mapreduce.Dataset.collect"}
    titles = {
        commands.name_of(one) for name in commands.PROGRAMS for one in commands.contexts(name)
    }
    anchors = names | {title.replace(" ", "-") for title in titles - {"mapreduce keys add"}}
    (tmp_path / "docs/reference/api").mkdir(parents=True)
    (tmp_path / "docs/reference/api/all.html").write_text(
        "".join(f'<p id="{anchor}">' for anchor in anchors)
    )
    assert "the search does not find `dynamo put`" in check.problems(tmp_path)

    index = {"alltitles": dict.fromkeys([*names, *titles]), "objects": {}}
    (tmp_path / "searchindex.js").write_text(f"Search.setIndex({json.dumps(index)})")
    assert check.problems(tmp_path) == [
        "the reference lacks `mapreduce.Dataset.collect`",
        "the search does not find `mapreduce.Dataset.collect`",
        "the reference lacks `mapreduce keys add`",
        "the reference shows `mapreduce.Job._pickled`, which is not public",
    ]
