"""Tests that cluster.ini is parsed as by configparser, whichever editor saved the file."""

import codecs
import configparser
import re
from pathlib import Path

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st

from dynamo import inifile
from dynamo.config import load
from dynamo.errors import ConfigError

PLAIN = """\
# Das größte Labor
[cluster]
name = lab
partitions = 8
[node n1]
address = 127.0.0.1:7411
[node n2]
address = 127.0.0.1:7412
[host 127.0.0.1]
ssh_options = -p 2222
    -i key
"""
EDITOR_VARIANTS = {
    "with a byte-order mark": codecs.BOM_UTF8 + PLAIN.encode(),
    "two files joined, each with a mark": codecs.BOM_UTF8
    + PLAIN.replace("[node n1]", "\ufeff[node n1]").encode(),
    "line ends of Windows": PLAIN.replace("\n", "\r\n").encode(),
    "line ends of old Macs": PLAIN.replace("\n", "\r").encode(),
    "colons": PLAIN.replace(" = ", ": ").encode(),
    "no spaces": PLAIN.replace(" = ", "=").encode(),
    "tabs": PLAIN.replace(" = ", "\t=\t").replace("[node ", "[node\t").encode(),
    "comments behind values": PLAIN.replace("lab\n", "lab\t; ours\n").encode(),
    "a comment with brackets": PLAIN.replace("[node n1]", "[node n1]  # see [2]").encode(),
    "keys further in": PLAIN.replace("\npart", "\n  part").replace("\naddr", "\n\taddr").encode(),
    "all further in": "".join(f"  {line}\n" for line in PLAIN.splitlines()).encode(),
    "capitals": PLAIN.replace("address", "Address").encode(),
    "no last line end": PLAIN.rstrip().encode(),
}


def saved(tmp_path: Path, data: bytes) -> Path:
    (tmp_path / "cluster.ini").write_bytes(data)
    return tmp_path / "cluster.ini"


@pytest.mark.parametrize("data", EDITOR_VARIANTS.values(), ids=EDITOR_VARIANTS.keys())
def test_encoding_and_formatting_do_not_change_the_parsed_config(
    tmp_path: Path, data: bytes
) -> None:
    expected = load(saved(tmp_path, PLAIN.encode()))
    assert expected.hosts[0].ssh_options == ("-p", "2222", "-i", "key")
    assert load(saved(tmp_path, data)) == expected


UNREADABLE = {
    "an old code page": (PLAIN.encode("latin-1"), r":1: not valid UTF-8 \(byte 8\); save it"),
    "UTF-16": (PLAIN.encode("utf-16"), r":1: not valid UTF-8 \(byte 0\); save it as UTF-8"),
    "UTF-16 without a mark": (b"[\0c\0]\0", r"it has zero bytes; save it as UTF-8"),
    "quotes": (b"[node a]\raddress = '127.0.0.1:1'\r", r":2: .*; write it without quotes"),
}


@pytest.mark.parametrize(("data", "reason"), UNREADABLE.values(), ids=UNREADABLE.keys())
def test_unreadable_config_is_refused_with_an_explanation(
    tmp_path: Path, data: bytes, reason: str
) -> None:
    with pytest.raises(ConfigError, match=reason):
        load(saved(tmp_path, data))


words = st.text(st.sampled_from("ab=: #;[]\t"), max_size=6)
lines = st.one_of(
    st.sampled_from(["[a]", "[b c]", "", "# a = 1", "  ; b"]),
    st.builds("{}{} {} {}".format, st.sampled_from(["", "  "]), st.sampled_from("xyz"),
              st.sampled_from("=:"), words),
    words,
)  # fmt: skip


@pytest.mark.slow
@settings(max_examples=3 * settings().max_examples)
@given(st.lists(lines, max_size=8))
def test_ini_parser_agrees_with_configparser(
    tmp_path_factory: pytest.TempPathFactory, text
) -> None:
    text = "\n".join(["[first]", *text])
    # Unlike configparser, our parser always treats an indented header as a section.
    assume(not re.search(r"^\s+\[.+\]", text, re.MULTILINE))
    parser = configparser.RawConfigParser(default_section="\n", inline_comment_prefixes=("#", ";"))
    path = tmp_path_factory.getbasetemp() / "any.ini"
    path.write_text(text)
    try:
        parser.read_string(text)
    except configparser.Error:
        with pytest.raises(ConfigError):
            inifile.read(path)
        return
    found = {
        s.header: {k: e.text.split() for k, e in s.entries.items()} for s in inifile.read(path)
    }
    assert found == {
        header: {key: value.split() for key, value in parser.items(header)}
        for header in parser.sections()
    }
