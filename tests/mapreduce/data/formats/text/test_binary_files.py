"""The error for a binary file read as text names the file, the cause and the remedy."""

import io
import pickle

import numpy
import pyarrow
import pytest
from pyarrow import feather

from mapreduce.errors import BadRecord
from tests.mapreduce.data.formats.reads import read


def written(write):
    file = io.BytesIO()
    write(file)
    return file.getvalue()


FILES = {
    "an Arrow": written(lambda file: feather.write_feather(pyarrow.table({"a": [1]}), file)),
    "a numpy array": written(lambda file: numpy.save(file, numpy.arange(5))),
    "a pickle": pickle.dumps({"a": 1}),
    "a PNG picture": b"\x89PNG\r\n\x1a\n" + bytes(range(256)),
    "binary data": b"\1\0\0\0" + bytes(range(128, 256)),
}


@pytest.mark.parametrize("name", ["text", "csv:header=yes", "tsv", "jsonlines", "json", "whole"])
@pytest.mark.parametrize("kind", FILES)
def test_error_for_a_binary_file_names_the_file_and_the_remedy(name, kind):
    with pytest.raises(BadRecord, match=r"'file'.*: not (text|UTF-8).*whole:bytes=yes"):
        read(name, FILES[kind])


def test_binary_file_is_read_as_text_if_errors_are_replaced():
    assert read("text:errors=replace", FILES["a PNG picture"])[0] == (0, "\ufffdPNG")


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_error_for_utf16_without_a_bom_suggests_the_encoding(encoding):
    for name, text in (("text", "café au lait\n"), ("csv:header=yes", "a,b\n1,2\n")):
        with pytest.raises(BadRecord, match=f"encoding={encoding}"):
            read(name, text.encode(encoding))
        assert len(read(f"{name}:encoding={encoding}", text.encode(encoding))) == 1
