"""Extracts file links from a web server's directory listing.

fsspec's own parser skips unquoted links, as in minified pages, and leaves `&amp;` in names.
"""

import re
from html.parser import HTMLParser
from urllib.parse import urldefrag, urljoin

_URL = re.compile(r"https?://[^\s<>\"']+")


def linked_below(folder: str, page: str) -> set[str]:
    """Return the URLs below `folder` that its page links to, or mentions in its text.

    >>> page = '<a href=R&amp;D.csv>x</a> <a href="../">up</a> <a href="?C=N">sort</a>'
    >>> linked_below("http://host/data", page)
    {'http://host/data/R&D.csv'}
    """
    base = folder.rstrip("/") + "/"
    parser = _Links()
    parser.feed(page)
    parser.close()
    urls = (urldefrag(urljoin(base, link)).url for link in parser.links)
    return {url for url in urls if _is_below(base, url)}


def _is_below(base: str, url: str) -> bool:
    """Return whether `url` is below `base`, ignoring the scheme, as pages mix http and https."""
    folder, path = (link.partition("://")[2] for link in (base, url.partition("?")[0]))
    return path.startswith(folder) and path != folder


class _Links(HTMLParser):
    def __init__(self) -> None:
        super().__init__()
        self.links: list[str] = []

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        if tag == "a":
            self.links += [value for name, value in attrs if name == "href" and value]

    def handle_data(self, data: str) -> None:
        self.links += _URL.findall(data)
