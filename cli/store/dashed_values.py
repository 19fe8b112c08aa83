"""Keys and values that begin with a dash: `dynamo put temperature -5`."""

import re
import sys
from pathlib import Path

import click

LIKE_AN_OPTION = re.compile(
    r"--[a-z][\w-]*(=.*)?|-(?!(inf|infinity|nan)$)[a-z][\w-]*", re.DOTALL | re.IGNORECASE
)
"""Matches words that are parsed as options, so that a mistyped option is not stored as data."""


class DashedValues(click.Command):
    """A command that treats words that can't be options, such as negative numbers, as arguments.

    As usual, everything after -- is an argument.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            return super().parse_args(ctx, self._arranged(ctx, args))
        except click.NoSuchOption as error:
            if error.option_name.startswith("--"):
                raise
            way = "If this is a value, write -- before it."
            raise click.UsageError(f"{error.message} {way}", ctx) from None

    def _arranged(self, ctx: click.Context, words: list[str]) -> list[str]:
        """Reorder a command line into the options with their values, "--", and the arguments."""
        takes_value = {
            name: not (option.is_flag or option.count)
            for option in self.get_params(ctx)
            if isinstance(option, click.Option)
            for name in (*option.opts, *option.secondary_opts)
        }
        options: list[str] = []
        arguments: list[str] = []
        rest = iter(words)
        for word in rest:
            if word == "--":
                arguments += rest
            elif not (LIKE_AN_OPTION.fullmatch(word) or takes_value.get(word[:2])):
                arguments.append(word)
            else:
                options.append(word)
                if _awaits_value(word, takes_value):
                    value = next(rest, None)
                    if value is None:
                        return options  # click says what is missing
                    options.append(value)
        return [*options, "--", *arguments]


def value_of(text: str) -> bytes:
    """Return the bytes of a VALUE argument: a string, - for standard input, or @FILE."""
    if text == "-":
        return sys.stdin.buffer.read()
    if text.startswith("@"):
        return Path(text[1:]).read_bytes()
    return text.encode("utf-8", "surrogateescape")


def _awaits_value(word: str, takes_value: dict[str, bool]) -> bool:
    """Return whether the option `word` takes the next word as its value."""
    if word.startswith("--"):
        return takes_value.get(word, False)
    for place, letter in enumerate(word[1:], start=1):
        if takes_value.get(f"-{letter}"):
            return place == len(word) - 1
    return False
