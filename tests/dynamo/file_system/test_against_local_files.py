"""Compare random operations on `dynamo://` with the same operations on a local folder.

Both must produce the same files, or `dynamo://` must refuse and change nothing. The reference is
`os`, `shutil` and `open`.
"""

import array
import os
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from dynamo.errors import RequestError
from tests.dynamo.file_system.file_systems import contents, in_memory, local_contents, unused_chunks

pytestmark = pytest.mark.slow

# These names are edge cases: the globs "[a]" and "?" match "a", and "a-b" sorts between "a" and
# "a/".
NAMES = st.lists(st.sampled_from(["a", "b", "a-b", "[a]", "?"]), min_size=1, max_size=3)
NEW = NAMES.map(lambda names: "/" + "/".join(names))
EXISTING = st.runner().flatmap(lambda machine: st.sampled_from(machine.existing()))
ANY = EXISTING | NEW | st.builds("{}/{}".format, EXISTING, st.sampled_from(["a", "new"]))
TARGETS = ANY | st.just("/")
SPELLINGS = st.sampled_from([str, lambda path: path[1:] or path, "dynamo://{}".format])
DETOURS = st.sampled_from(["/.{}", "/{}", "{}/", "{}/.", "/a/..{}", "{}/..", "dynamo://{}/"])
BUFFERS = st.sampled_from([bytes, bytearray, memoryview, lambda data: array.array("q", [*data])])
ENDINGS = st.sampled_from([None, SystemExit, GeneratorExit])


@pytest.fixture(autouse=True)
def small_chunks(monkeypatch):
    monkeypatch.setattr("dynamo.files.writing.SMALL_BYTES", 8)
    monkeypatch.setattr("dynamo.files.writing.CHUNK_BYTES", 64)


def copy_local(source, target):
    """Copy a local file or folder as `cp -r` does."""
    if target.is_dir():
        target /= source.name
    if target == source:
        return
    if source.is_file():
        shutil.copyfile(source, target)
        return
    # Copy through a snapshot, because the target may be inside the source.
    with tempfile.TemporaryDirectory() as folder:
        snapshot = shutil.copytree(source, f"{folder}/snapshot")
        shutil.copytree(snapshot, target, dirs_exist_ok=True, copy_function=shutil.copyfile)


def move_local(source, target):
    """Move a local file or folder as `mv` does."""
    if target.is_dir() and target != source:
        target /= source.name
    source.rename(target)


class Comparison(RuleBasedStateMachine):
    def __init__(self):
        super().__init__()
        self.fs = in_memory()
        self.scratch = Path(tempfile.mkdtemp())
        self.root = self.scratch / "root"
        self.root.mkdir()
        self.writes = 0

    def teardown(self):
        shutil.rmtree(self.scratch)

    def existing(self):
        return sorted(f"/{one.relative_to(self.root)}" for one in self.root.rglob("*")) or ["/a"]

    def local(self, path):
        return self.root / path[1:]

    def target(self, path):
        """Return the local path after creating its parent folders, as the store would."""
        self.local(path).parent.mkdir(parents=True, exist_ok=True)
        return self.local(path)

    def text(self):
        """Return unique file contents, so that mixed-up files are detected."""
        self.writes += 1
        return f"é{self.writes}\n" * (1 + self.writes % 3)

    def compare(self, ours, theirs, may_refuse=False):
        """Run an operation on both file systems.

        Unless `may_refuse` is true, `dynamo://` may fail only if the local operation fails too.
        """
        try:
            ours()
        except (RequestError, OSError):
            if not may_refuse:
                shutil.copytree(self.root, self.scratch / "saved")
                with pytest.raises(OSError):
                    theirs()
                # Restore the local folder, because the failed operation may have changed it.
                shutil.rmtree(self.root)
                (self.scratch / "saved").rename(self.root)
        else:
            theirs()
        # In the store, a folder may disappear with its last file. Mirror that locally.
        for folder, _, _ in os.walk(self.root, topdown=False):
            if not self.fs.isdir(folder.removeprefix(str(self.root))):
                Path(folder).rmdir()

    @initialize(paths=st.lists(NEW, min_size=3, max_size=6))
    def fill(self, paths):
        for path in paths:
            self.write(path, "wb", bytes, None)

    @rule(path=ANY, mode=st.sampled_from(["wb", "ab", "xb"]), buffer=BUFFERS, ending=ENDINGS)
    def write(self, path, mode, buffer, ending):
        self._write(path, mode, buffer(self.text().encode()), ending)

    @rule(
        path=ANY,
        mode=st.sampled_from("wax"),
        encoding=st.sampled_from(["utf-8", "utf-8-sig", "utf-16"]),
        ending=ENDINGS,
    )
    def write_text(self, path, mode, encoding, ending):
        self._write(path, mode, self.text(), ending, encoding=encoding)

    def _write(self, path, mode, data, ending, **options):
        def write(file):
            with suppress(SystemExit, GeneratorExit), file:
                file.write(data)
                if ending:
                    raise ending

        self.compare(
            lambda: write(self.fs.open(path, mode, **options)),
            lambda: write(self.target(path).open(mode, **options)),
        )

    @rule(path=ANY)
    def make_folder(self, path):
        self.compare(
            lambda: self.fs.makedirs(path, exist_ok=True),
            lambda: self.local(path).mkdir(parents=True, exist_ok=True),
        )
        assert self.fs.exists(path) or any(one.is_file() for one in self.local(path).parents)

    @rule(path=EXISTING, recursive=st.booleans(), spell=SPELLINGS)
    def remove(self, path, recursive, spell):
        remove = shutil.rmtree if recursive and self.local(path).is_dir() else Path.unlink
        self.compare(lambda: self.fs.rm(spell(path), recursive), lambda: remove(self.local(path)))

    @rule(paths=st.lists(EXISTING | st.just("/missing"), min_size=2, max_size=3, unique=True))
    def remove_several(self, paths):
        self.compare(lambda: self.fs.rm(paths), lambda: [self.local(one).unlink() for one in paths])

    @rule(source=EXISTING, to=TARGETS, spell=SPELLINGS)
    def move(self, source, to, spell):
        self.compare(
            lambda: self.fs.mv(source, spell(to), recursive=True),
            lambda: move_local(self.local(source), self.target(to)),
            may_refuse=(self.local(to) / self.local(source).name).is_dir(),
        )

    @rule(path=EXISTING, detour=DETOURS, recursive=st.booleans())
    def move_onto_itself(self, path, detour, recursive):
        with suppress(RequestError, OSError):
            self.fs.mv(path, detour.format(path), recursive)

    @rule(moves=st.dictionaries(EXISTING, ANY, min_size=2, max_size=3))
    def move_several(self, moves):
        self.compare(
            lambda: self.fs.mv(list(moves), list(moves.values())),
            lambda: [self.local(old).rename(self.target(new)) for old, new in moves.items()],
            may_refuse=True,
        )

    @rule(folder=EXISTING, to=ANY)
    def move_by_pattern(self, folder, to):
        matches = list(self.local(folder).glob("a*"))
        self.compare(
            lambda: self.fs.mv(f"{folder}/a*", f"{to}/"),
            lambda: [one.rename(self.target(f"{to}/{one.name}")) for one in matches],
            may_refuse=not matches or any(one.is_dir() for one in matches),
        )

    @rule(source=EXISTING, to=TARGETS, spell=SPELLINGS)
    def copy(self, source, to, spell):
        self.compare(
            lambda: self.fs.copy(spell(source), to, recursive=True),
            lambda: copy_local(self.local(source), self.target(to)),
            may_refuse=self.local(to).is_relative_to(self.local(source)),
        )

    @rule(source=EXISTING, to=TARGETS)
    def upload(self, source, to):
        self.compare(
            lambda: self.fs.put(str(self.local(source)), to, recursive=True),
            lambda: copy_local(self.local(source), self.target(to)),
            may_refuse=not self.local(source).exists(),
        )

    @rule(source=EXISTING, to=st.sampled_from(["", "new"]))
    def download(self, source, to):
        with tempfile.TemporaryDirectory() as ours, tempfile.TemporaryDirectory() as theirs:
            self.compare(
                lambda: self.fs.get(source, str(Path(ours, to)), recursive=True),
                lambda: copy_local(self.local(source), Path(theirs, to)),
            )
            assert local_contents(Path(ours)) == local_contents(Path(theirs))

    @invariant()
    def both_have_the_same(self):
        assert contents(self.fs.store) == local_contents(self.root)
        assert not unused_chunks(self.fs.store)
        # `find` makes a single listing without `maxdepth`, and one listing per folder with it.
        for maxdepth in (None, 99):
            assert (self.fs.find("/", maxdepth, withdirs=True)[1:] or ["/a"]) == self.existing()


TestComparison = Comparison.TestCase
TestComparison.settings = settings(stateful_step_count=20)
