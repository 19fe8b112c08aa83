"""Docstrings as Markdown.

They are Markdown already, except for three things that suit `help()` better: doctests without a
fence, lists of terms in two aligned columns, and the bare paths of pages.
"""

import re
import textwrap

from docs._website.pages import name_on_site

_TERM = r"(`[^`]+`(?:,? `[^`]+`)*)"
_DOCTEST_OR_CODE = re.compile(r"(?ms)(^ *```.*?^ *```|^ *>>> .*?(?=\n\n(?! *>>> )|\Z))")


def as_directive(docstring: str) -> str:
    """A docstring for use in reStructuredText. `docs._website.extension` has the directive."""
    markdown = as_markdown(docstring)
    return markdown and f".. markdown::\n\n{textwrap.indent(markdown, '   ')}\n"


def as_markdown(docstring: str) -> str:
    blocks = []
    for index, part in enumerate(_DOCTEST_OR_CODE.split(docstring)):
        if index % 2 == 0:
            blocks += map(_paragraph, filter(str.strip, part.strip("\n").split("\n\n")))
        elif part.lstrip().startswith(">>>"):
            blocks.append(f"```pycon\n{textwrap.dedent(part).rstrip()}\n```")
        else:
            blocks.append(part)
    return "\n\n".join(blocks)


def with_links(text: str) -> str:
    """Makes links of paths such as docs/guides/jobs.md#counters, except in code and in links."""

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
