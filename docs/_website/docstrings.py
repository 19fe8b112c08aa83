"""Converts docstrings to Markdown.

griffe splits a docstring into its Google-style sections, such as "Args:". Their text is Markdown
already, except for three things that suit `help()` better: doctests without a fence, lists of
terms in two aligned columns, and the bare paths of pages.
"""

import re
import textwrap
from collections.abc import Iterable

import griffe

from docs._website.pages import name_on_site

_TERM = r"(`[^`]+`(?:,? `[^`]+`)*)"
_DOCTEST_OR_CODE = re.compile(r"(?ms)(^ *```.*?^ *```|^ *>>> .*?(?=\n\n(?! *>>> )|\Z))")


def as_directive(docstring: str) -> str:
    """Wrap a docstring in the reStructuredText directive of `docs._website.extension`."""
    markdown = as_markdown(docstring)
    return markdown and f".. markdown::\n\n{textwrap.indent(markdown, '   ')}\n"


def as_markdown(docstring: str) -> str:
    """Convert a dedented docstring to Markdown, with a title above each section."""
    # Without the newline, griffe would dedent a code block that follows a one-line summary.
    parsed = griffe.Docstring(f"\n{docstring}")
    sections = griffe.parse_google(parsed, returns_multiple_items=False, warnings=False)
    return "\n\n".join(map(_section, sections))


def _section(section: griffe.DocstringSection) -> str:
    content = section.value
    title = section.title or section.kind.value.capitalize()
    match section.kind.value:
        case "text":
            return _text(content)
        case "parameters" | "other parameters" | "attributes":
            body = _definitions((item.name, item.description) for item in content)
        case "raises" | "warns":
            body = _definitions((item.annotation, item.description) for item in content)
        case "returns" | "yields":
            [item] = content
            body = _text(f"{item.name}: {item.description}" if item.name else item.description)
        case "examples":
            body = _text("\n\n".join(text for _, text in content))
        case "admonition":  # any other title, such as "Note:"
            body = _text(content.description)
        case _:
            raise ValueError(f"the site can't show the docstring section {title!r}")
    return f"{{.docstring-section}}\n{title}\n\n{body}"


def _definitions(items: Iterable[tuple[str, str]]) -> str:
    """Return a definition list of (name, description) pairs."""
    entries = [f"`{name}`\n: {textwrap.indent(_text(text), '  ').lstrip()}" for name, text in items]
    return "{.options}\n" + "\n\n".join(entries)


def _text(text: str) -> str:
    blocks = []
    for index, part in enumerate(_DOCTEST_OR_CODE.split(text)):
        if index % 2 == 0:
            blocks += map(_paragraph, filter(str.strip, part.strip("\n").split("\n\n")))
        elif part.lstrip().startswith(">>>"):
            blocks.append(f"```pycon\n{textwrap.dedent(part).rstrip()}\n```")
        else:
            blocks.append(part)
    return "\n\n".join(blocks)


def with_links(text: str) -> str:
    """Turn paths such as docs/guides/jobs.md#counters into links, except in code and in links."""

    def replacement(found: re.Match[str]) -> str:
        if not found["page"]:
            return found[0]
        return f"[{found[0]}](/{name_on_site(found['page'])}{found['anchor'] or ''})"

    path = r"(?<![\w/])(?P<page>docs/[\w/-]+\.md)(?P<anchor>#[\w-]+)?"
    return re.sub(rf"`[^`]+`|\[[^]]*\]\([^)]*\)|{path}", replacement, text)


def _paragraph(text: str) -> str:
    if text.startswith("    "):
        return text  # a block of code
    if not re.search(rf"(?m)^{_TERM}  +\S", text):
        return with_links(text)
    introduction, *rest = re.split(rf"(?m)^{_TERM}\s+", text)
    items = [f"{term}\n: {' '.join(words.split())}" for term, words in zip(rest[::2], rest[1::2])]
    return with_links(f"{introduction}\n{{.options}}\n".lstrip() + "\n\n".join(items))
