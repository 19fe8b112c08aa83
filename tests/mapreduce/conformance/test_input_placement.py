"""Task boundaries and random numbers do not depend on where a job's input is stored."""

import io
import random
from pathlib import Path

import pytest

from dynamo import files
from mapreduce import Job, LocalCluster, Mapper, Step

pytestmark = pytest.mark.slow

DICE = random.Random(7)


class Revealing(Mapper):
    """A mapper whose output reveals task boundaries, batch boundaries and random numbers."""

    def setup(self):
        self.lines = 0

    def map_batch(self, records):
        lines = [line for _, line in records]
        self.lines += len(lines)
        yield f"batch {lines[0][:12]}", len(lines) + random.random() + DICE.random()
        for line in lines:
            yield line[:9], len(line) / 7
            yield "float sum", len(line) / 7

    def cleanup(self):
        yield f"task of {self.lines}", random.random()


class Sample(Mapper):
    def map(self, key, value):
        if random.random() < 0.5:
            yield key, value


JOBS = {
    "maps": Job("maps", mapper=Revealing, reducers=0),
    "steps": Job(
        "steps",
        steps=[
            Step(mapper=Revealing, combiner="sum", reducer="sum", reducers=2),
            Step(mapper=Sample, reducer="sum", reducers=3, total_order=True),
        ],
    ),
}


def write_books(folder, names):
    folder.mkdir(parents=True)
    for name in names:
        dice = random.Random(name)
        lines = range(dice.choice([20, 300, 3000]))
        text = "".join(f"{name}{dice.random():.8f} {'x' * dice.randrange(300)}\n" for _ in lines)
        (folder / name).write_text(text)
    return folder


def seed():
    random.seed(0)
    DICE.seed(7)


def parts(job, books, output, **options):
    seed()
    job.run(books, output=output, **options)
    return [part.read_bytes() for part in sorted(Path(output).glob("part-*"))]


@pytest.mark.parametrize("name", JOBS)
def test_output_does_not_depend_on_runner_or_input_folder(tmp_path, name):
    here, there = (write_books(tmp_path / path, "abcdef") for path in ("books", "deep/copy"))
    inline = parts(JOBS[name], here, tmp_path / "inline", runner="inline")
    assert len(inline) >= 3
    assert parts(JOBS[name], f"file://{there}", tmp_path / "local", processes=2) == inline


def test_new_input_file_does_not_change_random_numbers_of_other_tasks(tmp_path):
    before, after = (
        set(
            parts(
                JOBS["maps"],
                write_books(tmp_path / names, names),
                tmp_path / f"{names}.out",
                runner="inline",
            )
        )
        for names in ("bcdefg", "abcdefg")
    )
    assert len(before) > 6
    assert len(before - after) <= 1


@pytest.mark.long
def test_input_in_the_store_gives_same_output_as_local_files(tmp_path):
    books = write_books(tmp_path / "books", "abcdef")
    (books / "long").write_text("".join(f"{number:012} {'x' * 777}\n" for number in range(4000)))
    with LocalCluster(nodes=5, workers=1) as cluster:
        store = cluster.store
        for book in books.iterdir():
            files.write(store, f"/copy/{book.name}", io.BytesIO(book.read_bytes()))
        for name, job in JOBS.items():
            seed()
            cluster.run(job, "/copy", output=f"/{name}")
            paths = (path for path in files.paths_under(store, f"/{name}") if "part-" in path)
            stored = [b"".join(files.read(store, path)) for path in paths]
            assert stored == parts(job, books, tmp_path / name, runner="inline")
