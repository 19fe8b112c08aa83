"""A copy of a job's output never mixes with the parts of another run."""

import io
import re
import shlex
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo import files
from dynamo.cli.dynamo import main
from dynamo.errors import RequestError
from dynamo.files import publishing
from dynamo.store import MemoryStore
from mapreduce.data.outputs import file_list, parts
from tests.dynamo.file_system.file_systems import contents, in_memory, local_contents

NEW = {"part-00000.csv": b"new", "_SUCCESS": b"new"}


class Places:
    """The output `NEW` in /new and in the local folder new, and the same old files beside both."""

    def __init__(self, old):
        self.store = MemoryStore()
        self.fs = in_memory(self.store)
        for folder, output in ("new", NEW), ("old", old):
            for name, data in output.items():
                files.write(self.store, f"/{folder}/{name}", io.BytesIO(data))
                Path(folder, name).parent.mkdir(parents=True, exist_ok=True)
                Path(folder, name).write_bytes(data)

    def dynamo(self, line):
        result = CliRunner().invoke(main, shlex.split(line), obj=lambda config: self.store)
        if result.exit_code:
            raise RequestError(result.stderr)

    def everything(self):
        return contents(self.store), local_contents(Path.cwd())


COPIES = {
    "get -r": lambda places: places.dynamo("get -r /new -o old"),
    "cp -r": lambda places: places.dynamo("cp -r /new/ /old"),
    "put -r": lambda places: places.dynamo("put -r new /old"),
    "put of all files": lambda places: places.dynamo("put new/part-00000.csv new/_SUCCESS /old"),
    "mv": lambda places: places.dynamo("mv /new/ /old"),
    "fs.get": lambda places: places.fs.get("/new/", "old", recursive=True),
    "fs.get of a glob": lambda places: places.fs.get("/new/*", "old/"),
    "fs.put": lambda places: places.fs.put("new/", "/old", recursive=True),
}
SURPLUS = {
    "part-00001.csv": {},
    "day=1/part-00000.csv": {},
    "errors-m-00000.jsonl": {},
    "merged.csv": {},
    "photos/a.png": {"_FILES": file_list.encoded(["photos/a.png"])},
}


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("cluster.ini").write_text("[node n1]\naddress = 127.0.0.1:1\n")


@pytest.mark.parametrize("surplus", SURPLUS)
@pytest.mark.parametrize("copy", COPIES.values(), ids=COPIES)
def test_copy_onto_a_part_that_the_source_lacks_changes_nothing(copy, surplus):
    places = Places(dict.fromkeys([*NEW, surplus], b"old") | SURPLUS[surplus])
    before = places.everything()
    with pytest.raises(RequestError, match=f"mix two runs of a job: {surplus}"):
        copy(places)
    assert places.everything() == before


@pytest.mark.parametrize("copy", COPIES.values(), ids=COPIES)
def test_copy_replaces_equal_names_and_keeps_the_users_files(copy):
    own = ["notes.txt", "merged.png", "monday/part-00007.csv"]
    places = Places(dict.fromkeys([*NEW, *own], b"old"))
    copy(places)
    expected = {f"/old/{name}": data for name, data in (NEW | dict.fromkeys(own, b"old")).items()}
    assert any(expected.items() <= place.items() for place in places.everything())


def test_lone_success_file_completes_parts_that_were_copied_before():
    places = Places({"part-00005.csv": b"old"})
    places.dynamo("put new/_SUCCESS /old/")
    places.dynamo("cp /new/_SUCCESS /old/")
    places.fs.get("/new/_SUCCESS", "old/")
    assert all(place["/old/_SUCCESS"] == b"new" for place in places.everything())


def test_remedy_moves_the_old_output_aside():
    places = Places({"part-00005.csv": b"old"})
    with pytest.raises(RequestError) as raised:
        COPIES["cp -r"](places)
    places.dynamo(re.search("dynamo (mv .*)", str(raised.value))[1])
    COPIES["cp -r"](places)
    assert places.fs.find("/old.old") == ["/old.old/part-00005.csv"]


def test_store_recognizes_the_names_that_jobs_give_to_parts():
    names = [
        parts.tagged(f"a=1/b=/{parts.part_name(123456, '.0002.csv.gz')}", parts.tag_for("run")),
        parts.named_part_name("_rejected", "reduce", 3, ".jsonl", step=2),
        parts.merged_name(".tsv.zst"),
    ]
    assert all(map(parts.is_part, names)) and all(map(publishing.is_part, names))
