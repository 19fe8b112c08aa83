"""The XML documents of requests and replies."""

import re
import time
from xml.etree.ElementTree import Element, ParseError, TreeBuilder, XMLParser

from dynamo.s3.bodies import Body, Steps
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply

LIMIT_BYTES = 4 << 20
"""The maximum size of an XML request. It fits 1,000 long keys or 10,000 parts with checksums."""
NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"

_ESCAPED = re.compile(r"[&<>\x00-\x1f\ufffe\uffff]")
_ENTITIES = {"&": "&amp;", "<": "&lt;", ">": "&gt;"}


class Xml(str):
    """A string that is already XML, and so must not be escaped again."""


def elements(**values: object) -> Xml:
    """Return one XML element for each argument. A list repeats its element, and None omits it.

    >>> elements(Key="a&b", Marker=None, Part=[elements(Size=1), elements(IsLast=True)])
    '<Key>a&amp;b</Key><Part><Size>1</Size></Part><Part><IsLast>true</IsLast></Part>'
    """
    return Xml(
        "".join(
            f"<{name}>{_text(item)}</{name}>"
            for name, value in values.items()
            for item in (value if isinstance(value, list) else [value])
            if item is not None
        )
    )


def _text(value: object) -> str:
    if isinstance(value, Xml):
        return value
    return escaped(str(value).lower() if isinstance(value, bool) else str(value))


def escaped(text: str) -> str:
    return _ESCAPED.sub(_entity, text)


def _entity(match: re.Match[str]) -> str:
    return _ENTITIES.get(match[0]) or f"&#{ord(match[0])};"


def can_hold(text: str) -> bool:
    """Return whether XML 1.0 allows all characters of `text`, at least in escaped form."""
    return not re.search(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]", text)


def reply(root: str, **values: object) -> Reply:
    return _reply(200, f'<{root} xmlns="{NAMESPACE}">{elements(**values)}</{root}>')


def error_reply(error: S3Error) -> Reply:
    described = elements(Code=error.code, Message=str(error), **error.details)
    failure = _reply(error.status, elements(Error=described))
    failure.headers |= error.headers
    return failure


def _reply(status: int, xml: str) -> Reply:
    text = f'<?xml version="1.0" encoding="UTF-8"?>\n{xml}'
    return Reply(status, {"content-type": "application/xml"}, text.encode(errors="replace"))


def timestamp(at: float) -> str:
    """Format a Unix time for XML, in whole seconds so that it agrees with Last-Modified."""
    return time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(at))


class _Builder(TreeBuilder):
    def doctype(self, *_: object) -> None:
        # A document type could declare entities that expand without limit.
        raise malformed("it has a document type")


def parse(data: bytes, root: str) -> Element:
    """Parse an XML document whose root must be `root`, and strip the namespaces from its tags."""
    parser = XMLParser(target=_Builder())
    try:
        parser.feed(data)
        document: Element = parser.close()
    except (ParseError, LookupError, ValueError) as error:  # a bad encoding raises the last two
        raise malformed(str(error)) from None
    for element in document.iter():
        element.tag = element.tag.rpartition("}")[2]
    if document.tag != root:
        raise malformed(f"its root is not {root}")
    return document


def receive(body: Body) -> Steps[bytes]:
    """Receive a whole XML request body into memory, up to `LIMIT_BYTES`."""
    data = bytearray()

    def write(block: bytes) -> None:
        data.extend(block)
        if len(data) > LIMIT_BYTES:
            raise S3Error("MaxMessageLengthExceeded", f"XML is limited to {LIMIT_BYTES:,} bytes")

    yield from body.receive(write)
    return bytes(data)


def fields(element: Element) -> dict[str, str]:
    return {child.tag: child.text or "" for child in element}


def malformed(why: str) -> S3Error:
    return S3Error("MalformedXML", f"the XML of the request is invalid: {why}")
