"""Builds the site, and fails on any warning."""

import shutil
from pathlib import Path

import click
from sphinx.cmd.build import build_main

from docs._website import ROOT, api, check, commands, navigation, pages


@click.command()
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path), default=ROOT / "build")
def main(folder: Path) -> None:
    """Build the manual in FOLDER/site, and its sources in FOLDER/site-sources. Both are replaced.

    \b
    Example:
      python -m docs._website build
    """
    sources, site = folder / "site-sources", folder / "site"
    for old in (sources, site):
        if old.exists():
            shutil.rmtree(old)
    write_sources(sources)

    here = Path(__file__).parent
    settings = ["--conf-dir", str(here), "--doctree-dir", str(sources / ".doctrees")]
    if build_main([*settings, "--quiet", "--fail-on-warning", str(sources), str(site)]):
        raise click.ClickException(
            f"Sphinx reported the problems above. The pages in {sources} are copies: "
            "correct the page of the same name in the checkout, or the docstring."
        )
    if problems := check.problems(site):
        raise click.ClickException("\n".join(["the site is not complete:", *problems]))
    click.echo(f"Open {(site / 'index.html').resolve().as_uri()}")


def write_sources(folder: Path) -> None:
    written = pages.read(ROOT)
    sidebar = navigation.toctrees(written)
    files = pages.for_sphinx(ROOT, written, api.source_files())
    for page, toctrees in sidebar.items():
        files[pages.name_on_site(page)] += toctrees.encode()
    for reference in (api, commands):
        files[reference.PAGE] += reference.overview().encode()
        files |= {name: text.encode() for name, text in reference.subpages().items()}
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)


if __name__ == "__main__":
    main()
