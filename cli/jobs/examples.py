"""`mapreduce examples`: the examples, cluster.ini and the manual, which come with the package."""

from importlib.resources import files
from pathlib import Path

import click

# This folder contains symbolic links in a checkout, and real files in an installed package.
MANUAL = Path(str(files("mapreduce"))) / "manual"
EXAMPLES = MANUAL / "examples"


@click.command()
@click.argument("name", required=False)
@click.option(
    "--docs", is_flag=True, help="Print the path of the manual's folder. Read its README.md first."
)
def examples(name: str | None, docs: bool) -> None:
    """List the examples that come with this package, or print the example NAME.

    \b
    Examples:
      mapreduce examples
      mapreduce examples wordcount > wc.py
      mapreduce run wc.py book.txt -o out/
      mapreduce examples cluster.ini > example.ini
      less "$(mapreduce examples --docs)/README.md"
    """
    if name and docs:
        raise click.UsageError("give NAME or --docs, not both")
    if docs:
        click.echo(MANUAL)
    elif name:
        click.echo(_find(name).read_text("utf-8"), nl=False)
    else:
        for name, path in _paths().items():
            summary = path.read_text("utf-8").partition("\n")[0].strip('"# ')
            click.echo(f"{name:<22} {summary}")
        click.echo(f"\nMore examples: {EXAMPLES / 'README.md'}")
        click.echo(f"The manual:    {MANUAL / 'README.md'}")


def _paths() -> dict[str, Path]:
    jobs = {path.stem: path for path in sorted(EXAMPLES.glob("*.py")) if path.stem != "__init__"}
    return {**jobs, "cluster.ini": MANUAL / "cluster.ini"}


def _find(name: str) -> Path:
    paths = _paths()
    if path := paths.get(name.removesuffix(".py")):
        return path
    import difflib  # imported late, because only the error message needs it

    close = " or ".join(difflib.get_close_matches(name, paths))
    advice = f"did you mean {close}? " if close else ""
    raise click.UsageError(f"no example is named {name!r}; {advice}`mapreduce examples` lists all")
