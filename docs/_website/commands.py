"""Generates a reference page for each program from the click help of its commands."""

import inspect
import re
import textwrap
from collections.abc import Iterable, Iterator

import click

from docs._website.docstrings import with_links
from docs._website.navigation import toctree
from dynamo.cli import dynamo, mapreduce

PAGE = "docs/reference/commands.md"
PROGRAMS = {"mapreduce": mapreduce.main, "dynamo": dynamo.main}


def overview() -> str:
    """Return the links to the programs' pages, which are appended to `PAGE`."""
    items = [f"- [All commands of `{name}`](commands/{name}.md)\n" for name in PROGRAMS]
    return "".join(["\n", *items, toctree(f"commands/{name}" for name in PROGRAMS)])


def subpages() -> dict[str, str]:
    return {
        f"docs/reference/commands/{name}.md": "\n".join(map(section, contexts(name)))
        for name in PROGRAMS
    }


def contexts(program: str) -> Iterator[click.Context]:
    """Yield the click contexts of a program and its commands, in the order of the help."""
    return _with_subcommands(PROGRAMS[program], program, None)


def _with_subcommands(
    command: click.Command, name: str, parent: click.Context | None
) -> Iterator[click.Context]:
    context = click.Context(command, parent, name, **command.context_settings)
    context.help_option_names = []  # all commands have --help
    yield context
    if isinstance(command, click.Group):
        for subname in command.list_commands(context):
            _, subcommand, _ = command.resolve_command(context, [subname])
            if subcommand and not subcommand.hidden:
                yield from _with_subcommands(subcommand, subname, context)


def name_of(context: click.Context) -> str:
    """Return a command's full name, such as "mapreduce keys add"."""
    return f"{name_of(context.parent) if context.parent else ''} {context.info_name}".strip()


def section(context: click.Context) -> str:
    """Return a command's help as a Markdown section."""
    name = name_of(context)
    formatter = _MarkdownFormatter(name, isinstance(context.command, click.Group))
    context.command.format_help(context, formatter)
    return f"{'#' * len(name.split())} {name}\n\n{formatter.getvalue()}"


class _MarkdownFormatter(click.HelpFormatter):
    """Receives the parts of a help text, and writes Markdown instead of wrapped lines."""

    def __init__(self, command_name: str, is_group: bool) -> None:
        super().__init__(width=1000)  # click shortens the summaries of commands to the width
        self._command_name = command_name
        self._is_group = is_group
        self._heading = ""

    def write_usage(self, prog: str, args: str = "", prefix: str | None = None) -> None:
        self._write_block(f"```{{code-block}} text\n:class: usage\n\n{prog} {args}\n```")

    def write_heading(self, heading: str) -> None:
        self._heading = heading
        self._write_block(f"```{{rubric}} {heading}\n```")

    def write_text(self, text: str) -> None:
        for paragraph in inspect.cleandoc(text).split("\n\n"):
            if paragraph.startswith("\b\n"):  # click's marker for lines that must not be wrapped
                self._write_verbatim(paragraph.removeprefix("\b\n"))
            else:
                self._write_block(_prose(paragraph))

    def write_dl(
        self, rows: Iterable[tuple[str, str]], col_max: int = 30, col_spacing: int = 2
    ) -> None:
        if self._is_group and self._heading != "Options":
            prefix = self._command_name.replace(" ", "-")
            lines = [f"| [`{name}`](#{prefix}-{name}) | {_prose(text)} |" for name, text in rows]
            self._write_block("\n".join(["| | |", "|---|---|", *lines]))
        else:
            items = [f"`{term}`\n: {_prose(text)}" for term, text in rows]
            self._write_block("{.options}\n" + "\n\n".join(items))

    def _write_verbatim(self, text: str) -> None:
        label, _, rest = text.partition("\n")
        if label.endswith(":"):
            self._write_block(_prose(label))
            text = rest
        language = "sh" if re.search(r"(?m)^ +(dynamo|mapreduce) ", text) else "text"
        self._write_block(f"```{language}\n{textwrap.dedent(text)}\n```")

    def _write_block(self, markdown: str) -> None:
        self.write(f"{markdown}\n\n")


def _prose(text: str) -> str:
    """Escape help text for Markdown, keeping code in backticks and formatting options as code."""

    def replacement(found: re.Match[str]) -> str:
        return found["code"] or (f"`{found[0]}`" if found["option"] else f"\\{found[0]}")

    special = r"(?P<code>`[^`]+`)|(?P<option>(?<![\w-])--?[a-z][\w-]*)|[\\*<\[\]|&]|_|^[-+#>]"
    return with_links(re.sub(special, replacement, " ".join(text.split())))
