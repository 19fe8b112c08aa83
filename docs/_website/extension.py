"""A Sphinx extension that parses docstrings as Markdown and adds anchors to source lines.

autodoc finds the members, signatures and docstrings, and writes reStructuredText. Each docstring is
wrapped in the directive `markdown`, which hands it to the parser of the other pages.
"""

import re
from typing import Any

from docutils import nodes
from docutils.utils import new_document
from myst_parser.mdit_to_docutils.sphinx_ import SphinxRenderer
from myst_parser.parsers.mdit import create_md_parser
from sphinx.addnodes import pending_xref
from sphinx.application import Sphinx
from sphinx.util.docutils import SphinxDirective

from docs._website import api
from docs._website.docstrings import as_directive

_CLASS_OR_DOTTED_NAME = re.compile(r"[A-Z]\w+|\w+(\.\w+)+")
"""Matches the names to turn into links. A single lower-case word is usually a parameter instead."""


class Markdown(SphinxDirective):
    has_content = True

    def run(self) -> list[nodes.Node]:
        document = new_document(self.get_source_info()[0], self.state.document.settings)
        parser = create_md_parser(self.env.myst_config, SphinxRenderer)
        parser.disable(["html_block", "html_inline"])  # <name> is a placeholder, not a tag
        parser.options["document"] = document
        parser.render("\n".join(self.content))
        for code in list(document.findall(nodes.literal)):
            if _CLASS_OR_DOTTED_NAME.fullmatch(code.astext()):
                code.replace_self(self._link_if_public(code))
        return document.children

    def _link_if_public(self, code: nodes.literal) -> pending_xref:
        scope = {key: self.env.ref_context.get(key) for key in ("py:module", "py:class")}
        target = api.full_name(code.astext())
        return pending_xref(
            "", code.deepcopy(), refdomain="py", reftype="obj", reftarget=target, **scope
        )


def _wrap_docstring(
    app: Sphinx, kind: str, name: str, member: object, options: object, lines: list[str]
) -> None:
    docstring = "" if api.is_undocumented_member(name) else "\n".join(lines)
    lines[:] = [*as_directive(docstring).splitlines(), ""]


def _trim_code(app: Sphinx, document: nodes.document) -> None:
    """Strip trailing blank lines from code blocks. Doctests need them to end their output."""
    for block in document.findall(nodes.literal_block):
        block.rawsource = block.astext().rstrip()
        block[:] = [nodes.Text(block.rawsource)]


def _number_lines(app: Sphinx, document: nodes.document) -> None:
    """Add line numbers and anchors such as #line-7 to the page of a Python file."""
    if app.env.docname.endswith(".py"):
        for block in document.findall(nodes.literal_block):
            block["linenos"] = True
            block["highlight_args"] = {"linespans": "line"}


def setup(app: Sphinx) -> dict[str, Any]:
    app.add_directive("markdown", Markdown)
    app.connect("autodoc-process-docstring", _wrap_docstring)
    app.connect("doctree-read", _trim_code)
    app.connect("doctree-read", _number_lines)
    return {"parallel_read_safe": True}
