"""A click group that imports commands lazily and reports errors without a traceback."""

import functools
import pkgutil
from typing import Any

import click

from dynamo.cli import streams
from dynamo.errors import DynamoError, RequestError
from dynamo.system import shutdown
from mapreduce.terminal import safe_text


class CommandError(click.ClickException):
    """An error shown to the user. The exit code is 1 for a failure and 2 for a user error."""

    def __init__(self, message: str, exit_code: int = 1) -> None:
        super().__init__(safe_text(message))
        self.exit_code = exit_code  # type: ignore[misc]  # click reads it from the instance


class LazyCommand(click.Command):
    """A placeholder that lists a command in --help without importing the command's module.

    `path` locates the real command relative to `dynamo.cli`, as in "store.listing:ls".
    """

    def __init__(self, name: str, path: str, short_help: str) -> None:
        super().__init__(name, short_help=short_help)
        self.path = path
        del self.params  # click's instance attribute would hide the property below

    def load(self) -> click.Command:
        command: click.Command = pkgutil.resolve_name(f"dynamo.cli.{self.path}")
        return command

    @functools.cached_property
    def params(self) -> list[click.Parameter]:  # type: ignore[override]
        """The real command's parameters, for tools that list the options of all commands."""
        return self.load().params


class CommandGroup(click.Group):
    """Commands that report errors as one line instead of a traceback.

    The help lists commands in the order in which they were added, under the titles of their
    sections if there are any.
    """

    def __init__(self, *arguments: Any, **settings: Any) -> None:
        super().__init__(*arguments, **settings)
        self._sections: dict[str, list[click.Command]] = {}

    def add_section(self, title: str, *commands: click.Command | tuple[str, str, str]) -> None:
        """Add commands under a title in --help. A tuple holds the arguments for `LazyCommand`."""
        self._sections[title] = [
            LazyCommand(*cmd) if isinstance(cmd, tuple) else cmd for cmd in commands
        ]
        for command in self._sections[title]:
            self.add_command(command)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        if not self._sections:
            super().format_commands(ctx, formatter)
        for title, commands in self._sections.items():
            with formatter.section(title):
                formatter.write_dl([(str(cmd.name), cmd.get_short_help_str()) for cmd in commands])

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        name, command, rest = super().resolve_command(ctx, args)
        if isinstance(command, LazyCommand):
            command = command.load()
        return name, command, rest

    def main(self, *args: Any, **extra: Any) -> Any:
        streams.complete_short_writes()
        with shutdown.by_signal():
            return super().main(*args, **extra)

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except RequestError as error:
            raise CommandError(with_notes(str(error), error), exit_code=2) from error
        except DynamoError as error:
            raise CommandError(with_notes(str(error), error)) from error
        except KeyboardInterrupt as interrupt:
            if not hasattr(interrupt, "__notes__"):
                raise
            click.echo(with_notes("\nAborted!", interrupt), err=True)
            raise SystemExit(1) from None
        except BrokenPipeError:
            raise  # click ends quietly: `dynamo ls | head`
        except OSError as error:
            # Server failures are DynamoErrors, so this concerns one of the user's local files.
            what = f"{error.filename}: {error.strerror}" if error.filename else str(error)
            raise CommandError(with_notes(what, error), exit_code=2) from error

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(self.commands)


def with_notes(message: str, error: BaseException) -> str:
    """Return `message` followed by the exception's notes, which may say how to continue."""
    return "\n".join([message, *getattr(error, "__notes__", ())])
