"""The input that is generated for Sphinx: pages, the sidebar, docstrings and command help."""

import inspect
import re
from collections import Counter
from pathlib import Path

import click
import pytest
from markdown_it import MarkdownIt

from docs._website import ROOT, api, commands, navigation, pages
from docs._website.docstrings import as_markdown
from tests.public.documented import public_code


def files_for_sphinx(root: Path, checkout: dict[str, str]) -> dict[str, str]:
    for name, text in checkout.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return {name: data.decode() for name, data in pages.for_sphinx(root, pages.read(root)).items()}


@pytest.mark.parametrize(
    ("written", "on_site"),
    [
        ("[a](../README.md#limits)", "[a](/index.md#limits)"),
        ("[`a`](../examples)", "[`a`](/examples/index.md)"),
        ("[a](../examples/sort.py)", "[a](/examples/sort.py.md)"),
        ("[a](../examples/awk/)", "[a](/examples/awk.md)"),
        ("![a](figure.svg)", None),
        ("[a](#below)", None),
        ("[a](https://example.org/README.md)", None),
        ("[a](dead.md)", None),
        ("`[a](../README.md)`", None),
        ("```\n[a](../README.md)\n```", None),
    ],
)
def test_repository_links_are_rewritten_to_the_matching_site_pages(written, on_site, tmp_path):
    others = ["README.md", "benchmarks/figure.svg", "examples/README.md", "examples/sort.py"]
    checkout = dict.fromkeys([*others, "examples/awk/sum.awk"], "") | {
        "benchmarks/page.md": written
    }
    files = files_for_sphinx(tmp_path, checkout)
    assert files["benchmarks/page.md"] == (on_site or written)
    assert ("benchmarks/figure.svg" in files) == ("figure" in written)
    assert not on_site or pages.linked_from("", on_site)[0].lstrip("/") in files


def test_a_linked_file_is_shown_whole_even_if_it_has_a_fence(tmp_path):
    source = 'TEXT = """\n```\n"""\n'
    files = files_for_sphinx(tmp_path, {"README.md": "[a](job.py)", "job.py": source})
    [block] = (one for one in MarkdownIt().parse(files["job.py.md"]) if one.type == "fence")
    assert (block.info, block.content) == ("python", source)


@pytest.mark.slow
def test_the_sidebar_has_each_page_of_the_manual_once():
    written = pages.read(ROOT)
    lines = "".join(navigation.toctrees(written).values()).splitlines()
    entries = [line[line.index("/") :].strip("/>") + ".md" for line in lines if "/" in line]
    assert sorted([*entries, "index.md"]) == sorted(map(pages.name_on_site, written))


def test_the_sidebar_has_the_groups_titles_and_order_of_the_index():
    index = (
        "[x](x.md)\n## One\n- [B](../b.md): see [c](c.md)\n- [A](../A.md)\n## Two\n- [C](../c.md)"
        "\n## Three\n### Old\n- [D](../d.md)\n### New\n- [E](../e.md)"
    )
    assert [(name, list(group.items())) for name, group in navigation.groups(index).items()] == [
        ("One", [("b.md", "B"), ("A.md", "A")]),
        ("Two", [("c.md", "C")]),
        ("Three · Old", [("d.md", "D")]),
        ("Three · New", [("e.md", "E")]),
    ]


@pytest.mark.parametrize(
    ("docstring", "markdown"),
    [
        (
            "Adds.\n>>> 1 + 1\n2\n\n>>> 3\n3\n\nEnd.",
            "Adds.\n\n```pycon\n>>> 1 + 1\n2\n\n>>> 3\n3\n```\n\nEnd.",
        ),
        (
            "`a`, `b`  one\n          two\n`c`       three",
            "{.options}\n`a`, `b`\n: one two\n\n`c`\n: three",
        ),
        ("`a` is one,\n`b` is two.", None),
        ("As in:\n\n    cat docs/README.md", None),
        ("```\n>>> a\n\nb\n```", None),
        ("See docs/README.md#guides.", "See [docs/README.md#guides](/docs/index.md#guides)."),
        ("See `docs/README.md`.", None),
        (
            "Add.\n\nArgs:\n    a: *One*,\n        or: two.\n    **rest: More.",
            "Add.\n\n{.docstring-section}\nParameters\n\n"
            "{.options}\n`a`\n: *One*,\n  or: two.\n\n`**rest`\n: More.",
        ),
        (
            "Add.\n\nReturns:\n    The sum: an\n    `int`.\n\nRaises:\n    TypeError: No number.",
            "Add.\n\n{.docstring-section}\nReturns\n\nThe sum: an\n`int`.\n\n"
            "{.docstring-section}\nRaises\n\n{.options}\n`TypeError`\n: No number.",
        ),
        (
            "Add.\n\nExamples:\n    Twice:\n\n    >>> 1 + 1\n    2",
            "Add.\n\n{.docstring-section}\nExamples\n\nTwice:\n\n```pycon\n>>> 1 + 1\n2\n```",
        ),
    ],
)
def test_docstrings_become_markdown(docstring, markdown):
    assert as_markdown(docstring) == (markdown or docstring)


@pytest.mark.slow
def test_no_word_of_a_public_docstring_is_lost():
    """griffe skips what it can't parse, such as an argument without a colon."""
    lost = {}
    for path, value in public_code():
        docstring = inspect.getdoc(value)
        text = re.sub(r"(?m)^(Keyword )?Args:$|# doctest:.*|<BLANKLINE>", "", docstring)
        shown = Counter(re.findall(r"\w+", as_markdown(docstring)))
        if words := Counter(re.findall(r"\w+", text)) - shown:
            lost[path] = list(words)
    assert lost == {}


@pytest.mark.slow
def test_command_help_is_not_interpreted_as_markdown():
    text = "Reads <NAME>, *.txt, a*b*c, __init__ and [x](y) | more &amp; less"

    @click.command(help=f"{text}\n\n\b\nExample:\n  dynamo copy 'a*'")
    @click.option("--all", is_flag=True, help="Unlike --some.")
    def copy(): ...

    markdown = commands.section(click.Context(copy, info_name="copy"))
    tokens = MarkdownIt().parse(markdown)
    assert [(text, "text")] in [[(x.content, x.type) for x in one.children or ()] for one in tokens]
    assert ("sh", "dynamo copy 'a*'\n") in [(one.info, one.content) for one in tokens]
    assert "`--all`\n: Unlike `--some`." in markdown


@pytest.mark.slow
@pytest.mark.parametrize("program", commands.PROGRAMS)
def test_each_flag_is_in_the_section_of_its_command(program):
    contexts = list(commands.contexts(program))
    assert len(contexts) > len(commands.PROGRAMS[program].commands)
    for context in contexts:
        terms = [line for line in commands.section(context).splitlines() if line.startswith("`-")]
        for option in context.command.params:
            if isinstance(option, click.Option) and not option.hidden:
                assert any(option.opts[-1] in term for term in terms), option


@pytest.mark.slow
def test_a_large_class_has_a_page_of_its_own():
    written = api.subpages()
    for name, page in [("Dataset", "mapreduce.Dataset"), ("Mapper", "mapreduce")]:
        found = [one for one, text in written.items() if f"autoclass:: mapreduce::{name}" in text]
        assert found == [f"docs/reference/api/{page}.md"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "name", ["Dataset", "Dataset.read", "Dataset.collect", "RunResult.rejected", "per_process"]
)
def test_source_of_returns_the_line_that_defines_a_name(name):
    file, number = api.source_of(f"mapreduce.{name}")
    lines = (ROOT / file).read_text("utf-8").splitlines()[number - 1 :]
    definition = next(line for line in lines if not line.lstrip().startswith("@"))
    assert definition.split()[1].startswith(f"{name.rpartition('.')[2]}(")
