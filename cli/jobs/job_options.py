"""The options that `new_job`, `submit` and `run` share, made from `mapreduce.engine.plan.options`.

A size `NAME_bytes` is given in MiB, as `--NAME-mib`. A switch that is on by default is turned off
with `--no-NAME`. An option that is not given is None or empty, so a job file's own value stays.
"""

import math
from collections.abc import Callable, Mapping
from typing import Any, TypeVar

import click

from mapreduce.api.steps import memory_bytes
from mapreduce.engine.plan import options
from mapreduce.engine.plan.options import MIB, Declared, JobOptions, LineOptions, StepOptions

Command = TypeVar("Command", bound=Callable[..., None])

SHOWN_LIMIT = 10_000
"""Upper bounds above this are left out of --help, and enforced when the job is validated."""


class JobOption(click.Option):
    """An option that the help lists under a topic."""

    def __init__(self, *names: str, topic: str, **settings: Any) -> None:
        super().__init__(names, **settings)
        self.topic = topic


class JobCommand(click.Command):
    """A command that takes all options of a job, after its own."""

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self.params += _OPTIONS

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        rows: dict[str, list[tuple[str, str]]] = {
            title: [] for title in ("Options", *options.TOPICS)
        }
        for parameter in self.get_params(ctx):
            if isinstance(parameter, click.Option) and (row := parameter.get_help_record(ctx)):
                rows[getattr(parameter, "topic", "Options")].append(row)
        for topic, own in rows.items():
            with formatter.section(topic):
                formatter.write_dl(own)


def name_value_pairs(
    ctx: click.Context, parameter: click.Parameter, values: tuple[str, ...]
) -> dict[str, str]:
    """Parse a repeated NAME=VALUE option into a dict."""
    pairs = [text.partition("=") for text in values]
    if wrong := [text for text, (name, equals, _) in zip(values, pairs) if not (name and equals)]:
        raise click.BadParameter(f"{wrong[0]!r} is not of the form {parameter.metavar}")
    return {name: value for name, _, value in pairs}


def in_bytes(values: Mapping[str, Any]) -> dict[str, Any]:
    """Convert options named `*_mib` to the `*_bytes` options that a job takes.

    >>> in_bytes({"memory_mib": 2, "merged": True})
    {'memory_bytes': 2097152, 'merged': True}
    """
    return {
        name.replace("_mib", "_bytes"): math.ceil(value * MIB) if name.endswith("_mib") else value
        for name, value in values.items()
    }


def flag_of(name: str) -> str:
    """Return the command-line flag of the job option `name`.

    >>> flag_of("own_inputs"), flag_of("sort_key")
    ('--input-for', '--sort-key')
    """
    return next(option.opts[0] for option in _OPTIONS if option.name == name)


dry_run_option = click.option(
    "--dry-run",
    is_flag=True,
    help="Run no tasks. Show which tasks --reuse would skip, and why the others would run.",
)


def reuse_flags(command: Command) -> Command:
    """Add --reuse and its related flags to a command that takes no other job options."""
    for option in reversed(options.declared(JobOptions)):
        if option.about.topic == options.REUSE:
            flag = f"--{option.name.replace('_', '-')}"
            command = click.option(flag, is_flag=True, help=option.about.help)(command)
    return command


def _option(declared: Declared) -> JobOption:
    # These parameter names must not change, because jobs store them for `run_job --update`.
    name = declared.name.replace("_bytes", "_mib")
    about = declared.about
    flag = name.removesuffix("_s").replace("_", "-")
    text = about.help
    settings: dict[str, Any]
    if declared.kind is dict:
        settings = {"multiple": True, "callback": name_value_pairs}
    elif declared.kind is bool and declared.default is None:
        settings = {"default": None}
        flag = f"{flag}/--no-{flag}"
        text = f"{text}  [default: {about.default_text}]"
    elif declared.kind is bool:
        settings = {"is_flag": True, "flag_value": not declared.default, "default": None}
        if declared.default:
            flag = f"no-{flag}"
            text = f"Don't {text[0].lower()}{text[1:]}"
    else:
        settings = {"type": _type(declared)}
        if default := _default_text(declared):
            text += f"  [default: {default}]"
    flag = about.flag or f"--{flag}"
    metavar = about.metavar or _metavar(declared)
    return JobOption(flag, name, topic=about.topic, help=text, metavar=metavar, **settings)


def _unit(declared: Declared) -> int:
    return MIB if declared.name.endswith("_bytes") else 1


class _Count(click.IntRange):
    """A click type for an integer in a range, or an optional keyword such as "auto"."""

    def __init__(self, minimum: int, maximum: int | None, word: str) -> None:
        super().__init__(minimum, maximum)
        self._word = word

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return value if self._word and value == self._word else super().convert(value, param, ctx)


class _SplitSize(click.FloatRange):
    """A size in MiB that may be a fraction."""

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        size_mib = super().convert(value, param, ctx)
        if not math.isfinite(size_mib * MIB):
            self.fail(f"{value} is not a size; give a number such as 16 or 0.25.", param, ctx)
        return size_mib


def _type(declared: Declared) -> Any:
    if declared.about.metavar == "SIZE":
        return memory_bytes
    if declared.about.range is None:
        return declared.kind
    minimum, maximum = declared.about.range
    if declared.name.endswith("split_bytes"):
        return _SplitSize(0, min_open=minimum > 0)
    if declared.kind is float:
        return click.FloatRange(minimum, maximum if maximum <= SHOWN_LIMIT else None)
    minimum = -(-int(minimum) // _unit(declared))
    maximum = int(maximum) // _unit(declared)
    return _Count(minimum, maximum if maximum <= SHOWN_LIMIT else None, declared.about.word)


def _metavar(declared: Declared) -> str | None:
    unit = {"bytes": "MIB", "s": "SECONDS"}.get(declared.name.rpartition("_")[2])
    return unit or {int: "COUNT", float: "NUMBER"}.get(declared.kind)


def _default_text(declared: Declared) -> str:
    if declared.about.default_text or declared.default is None:
        return declared.about.default_text
    if declared.kind is str:
        return str(declared.default)
    return f"{declared.default / _unit(declared):g}"


_RESOLVED_OPTIONS = (
    JobOption("--input-format", topic=options.FILES, metavar="FORMAT",
              help="One of text, pairs, tsv, csv, jsonlines, json, whole, files, pickle, parquet "
                   "and fixed:size=N. Options follow a colon, as in text:errors=replace. See "
                   "docs/reference/formats.md.  [default: text]"),
    JobOption("--input-for", "own_inputs", topic=options.FILES, nargs=2, multiple=True,
              metavar="CLASS PATH",
              help="Read the additional input PATH with the mapper CLASS of SOURCE, as in a join."),
    JobOption("--file", "files", topic=options.CODE, multiple=True, metavar="PATH",
              help="Send this file to every task. In a task, context.file(NAME) returns the path "
                   "of the copy, where NAME is the file's base name."),
    JobOption("--module", "modules", topic=options.CODE, multiple=True, metavar="PATH",
              help="A module, package folder or zip that SOURCE imports; modules in the folder of "
                   "SOURCE are included automatically."),
    JobOption("--env", topic=options.NEEDS, multiple=True, metavar="NAME[=VALUE]",
              help="Set an environment variable in the tasks. Without VALUE, its value in your "
                   "shell is used. Other users can't see the value."),
    JobOption("--requirements", topic=options.NEEDS, metavar="FILE",
              help="A pip requirements file: each worker installs these libraries, once."),
)  # fmt: skip
"""Hand-written options, whose files and variables are resolved before they enter the job spec."""

_OPTIONS = (
    *map(_option, options.declared(StepOptions)),
    *_RESOLVED_OPTIONS,
    *map(_option, options.declared(JobOptions)),
    *map(_option, options.declared(LineOptions)),
)
