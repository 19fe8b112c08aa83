"""The names and contents of answers' files, which are stored data."""

import dataclasses
import datetime as dt
import hashlib
import os
import pickle
from collections import Counter, OrderedDict, defaultdict, deque, namedtuple
from decimal import Decimal
from fractions import Fraction
from pathlib import Path, PurePosixPath
from uuid import UUID
from zoneinfo import ZoneInfo

import numpy
import pytest

from mapreduce.errors import JobError
from mapreduce.features.remembering.answer_files import decode, encode, name_for

PLAIN = [
    *(None, True, 1, 1.0, 1 + 0j, Decimal(1), Decimal("1.0"), Fraction(1), 0.0, -0.0, 1 << 20_000),
    *("1", b"1", bytearray(b"1"), "é\udc80", [1], (1,), {1}, frozenset([1]), deque([1]), range(1)),
    *([[1], 2], [[1, 2]], ["a", "b"], ["ab"], {1: 2}, {2: 1}, [(1, 2)], Counter({1: 2})),
    *(defaultdict(list, {1: 2}), OrderedDict(a=1, b=2), OrderedDict(b=2, a=1), dt.timedelta(1)),
    *(dt.date(2024, 1, 2), dt.datetime(2024, 1, 2), dt.datetime(2024, 1, 2, fold=1), dt.time(1)),
    dt.datetime(2024, 1, 2, tzinfo=dt.UTC),
]
OF_NUMPY = [
    *(numpy.float32(1), numpy.float64(1), numpy.bool_(True), numpy.str_("1"), numpy.array(1.0)),
    *(numpy.zeros((2, 3)), numpy.zeros((3, 2)), numpy.zeros((2, 3), "int64"), numpy.zeros(0)),
    *(numpy.datetime64(1, "s"), numpy.datetime64(1, "ms"), numpy.zeros(1, [("a", "<i4")])),
]
ONLY_ARGUMENTS = [PurePosixPath("1"), UUID(int=1), dt.time(1, tzinfo=ZoneInfo("UTC"))]


@dataclasses.dataclass
class Reply:
    text: str


class Label(str):
    __slots__ = ()


NOT_PLAIN = [
    *(Reply("a"), {"deep": [Reply("a")]}, Label("a"), namedtuple("Pair", "a")(1), iter([]), len),
    *(numpy.array([None]), numpy.ma.masked_array([1], [True])),
]


def name(value):
    return name_for("ask", {"prompt": value}, "")


def test_name_follows_the_documented_format():
    call = b"tuple:42:str:3:askdict:25:tuple:16:str:1:nint:3:0x7"
    assert name_for("ask", {"n": 7}, "").replace("/", "") == hashlib.sha256(call).hexdigest()


def test_dict_has_a_name_for_each_order_and_one_of_format_1_for_all():
    orders = [{"options": {"a": 1, "b": 2}}, {"options": {"b": 2, "a": 1}}]
    names = [name_for("ask", call, "", version) for version in (2, 1) for call in orders]
    assert [name[:11] for name in names] == [
        "d2/711c8f66",
        "af/3683c301",
        "f1/c6600202",
        "f1/c6600202",
    ]


def test_time_with_a_zone_is_a_result():
    noon = dt.datetime(2024, 7, 1, 12, tzinfo=ZoneInfo("Europe/Oslo"))
    assert repr(decode("", "name", encode("ask", "name", [noon]))) == repr([noon])


def test_names_never_change():
    assert name("Is it good?") == (
        "a2/d085d90e88eda13d668e6b883472574b811564a9f2c180b33242aae6ce8a50"
    )
    names = "".join(map(name, PLAIN + OF_NUMPY + ONLY_ARGUMENTS))
    assert hashlib.sha256(names.encode()).hexdigest()[:32] == "6130700984955d8205f6fe18e0435a81"


def test_file_of_the_first_version_loads():
    content = (
        b"remembered 1\na45f790585d1d7d33401e81c00317a17964c34aba89574df32f82fbcecedd2ad\n\x80"
        b"\x05\x95\xb2\x00\x00\x00\x00\x00\x00\x00}\x94\x8c\x01a\x94\x8c\x07decimal\x94\x8c\x07De"
        b"cimal\x94\x93\x94\x8c\x031.5\x94\x85\x94R\x94\x88C\x81\x93NUMPY\x01\x00v\x00{'descr': '"
        b"|i1', 'fortran_order': False, 'shape': (), }                                           "
        b"                   \n\x03\x94\x86\x94Q\x86\x94s."
    )
    assert repr(decode("", "ab/cd", content)) == repr({"a": (Decimal("1.5"), numpy.int8(3))})


def test_different_arguments_have_different_names():
    values = PLAIN + OF_NUMPY + ONLY_ARGUMENTS
    assert len(set(map(name, values))) == len(values)


def test_order_of_sets_identity_and_memory_layout_do_not_count():
    assert name({2: {8, 0}}) == name({2: {0, 8}})
    assert name([[0]] * 2) == name([[0], [0]])
    assert name(Path("a/b")) == name(PurePosixPath("a//b"))
    matrix = numpy.arange(6).reshape(2, 3)
    assert name(matrix) == name(numpy.asfortranarray(matrix))


def test_results_load_with_their_types():
    for value in PLAIN + OF_NUMPY:
        [loaded] = decode("", "name", encode("ask", "name", [value]))
        assert type(loaded) is type(value)
        assert name(loaded) == name(value)


def test_other_arguments_and_results_are_refused_with_a_remedy():
    for value in NOT_PLAIN:
        with pytest.raises(JobError, match=r"ask received a .*not plain data: pass strings"):
            name(value)
        with pytest.raises(JobError, match=r"ask returned a .*model_dump\(\)"):
            encode("ask", "name", value)
    cycle = []
    cycle.append(cycle)
    with pytest.raises(JobError, match="contains itself"):
        name(cycle)


def test_path_in_the_scratch_folder_is_refused():
    for path in Path("/scratch/a.wav"), ["/scratch/a.wav"], Path("/other/../scratch"):
        with pytest.raises(JobError, match="temporary folder"):
            name_for("ask", {"path": path}, "/scratch")
    assert name_for("ask", {"path": Path("/scratched")}, "/scratch")


def test_truncated_changed_or_misplaced_file_is_damaged():
    content = encode("ask", "name", "yes")
    damaged = [content[:size] for size in range(len(content))]
    for wrong in *damaged, content.replace(b"yes", b"yet"), encode("ask", "other", "yes"):
        with pytest.raises(JobError, match="'/a/name' is damaged: delete this file"):
            decode("/a/name", "name", wrong)
    with pytest.raises(JobError, match="has a newer format"):
        decode("/a/name", "name", content.replace(b"remembered 2", b"remembered 3"))


def test_loading_runs_no_code():
    class MakesFolder:
        def __reduce__(self):
            return os.mkdir, ("made",)

    pickled = pickle.dumps(MakesFolder())
    check = hashlib.sha256(b"name" + pickled).hexdigest().encode()
    with pytest.raises(JobError, match="damaged"):
        decode("", "name", b"\n".join([b"remembered 1", check, pickled]))
    assert not Path("made").exists()
