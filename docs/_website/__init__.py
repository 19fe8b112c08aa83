"""Builds the manual as a site with Sphinx: `make docs`.

The pages are plain Markdown, which stays readable without this package. `__main__` copies them to
a source folder, adds the generated pages, runs Sphinx there and checks the result.

    pages       the site's files, and the links between them
    navigation  the sidebar, from docs/README.md
    api         a page for each public module and each large class
    commands    a page for each program, from the help of its commands
    docstrings  docstrings as Markdown
    extension   makes Sphinx read that Markdown
    conf        the settings of Sphinx; static/ and scorer.js adjust the theme and the search
    check       checks of the finished site
    screenshot  the picture of the dashboard: `make picture`

Paths of pages are relative to the checkout, as in "docs/guides/jobs.md".
"""

from pathlib import Path

ROOT = Path(__file__).parents[2]
