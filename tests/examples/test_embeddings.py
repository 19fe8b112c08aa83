"""The embeddings example with the real model, which is downloaded into a temporary folder."""

import importlib.util
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import numpy
import pyarrow
import pyarrow.parquet
import pytest

from tests.examples.running import EXAMPLES
from tests.support.waiting import DEADLINE_S

pytestmark = pytest.mark.slow

SOURCE = EXAMPLES / "embeddings" / "embed.py"
BOOKS = {
    "a.txt": "This is an example\nsentence\n\n\nA kitten sleeps on the sofa.\n",
    "b.txt": "The bank raised its interest rate.\n \nThe cat is napping on a couch.\n\n"
    + "Loans have become more expensive. " * 1200,
    "empty.txt": "",
}
EXAMPLE_SENTENCE = [0.0677, 0.0635, 0.0487, 0.0793, 0.0374]
"""The start of the first paragraph's vector, as computed by sentence-transformers."""


def run(folder: Path, *more: str) -> pyarrow.Table:
    """Run the command at the top of the example."""
    command = shlex.split(re.search(r"mapreduce run .*", SOURCE.read_text())[0])
    environment = os.environ | {"HF_HOME": str(folder / "hub"), "HF_HUB_CACHE": str(folder / "hub")}
    done = subprocess.run(
        [sys.executable, "-m", *command, *more],
        cwd=folder, env=environment, capture_output=True, text=True, timeout=2 * DEADLINE_S,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return pyarrow.parquet.read_table(sorted((folder / "vectors").glob("part-*")))


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    # Skip here instead of on import, because `make test` collects this file without the libraries.
    for library in ("huggingface_hub", "onnxruntime", "tokenizers"):
        if importlib.util.find_spec(library) is None:
            pytest.skip(f"needs {library}: pip install '.[embeddings]'")
    here = tmp_path_factory.mktemp("embeddings")
    (here / "examples").symlink_to(EXAMPLES)
    (here / "books").mkdir()
    for name, text in BOOKS.items():
        (here / "books" / name).write_text(text)
    return here


@pytest.fixture(scope="module")
def table(folder: Path) -> pyarrow.Table:
    return run(folder)


@pytest.mark.long
def test_each_paragraph_is_a_row_with_a_vector_of_float32(table: pyarrow.Table) -> None:
    places = [(Path(row["file"]).name, row["paragraph"]) for row in table.to_pylist()]
    assert places == [("a.txt", 0), ("a.txt", 1), ("b.txt", 0), ("b.txt", 1), ("b.txt", 2)]
    assert table["text"][0].as_py() == "This is an example sentence"
    assert table["vector"].type.value_type == pyarrow.float32()


@pytest.mark.long
def test_vectors_match_the_reference_and_similar_texts_are_nearest(table: pyarrow.Table) -> None:
    vectors = numpy.array(table["vector"].to_pylist())
    assert vectors.shape == (5, 384)
    assert vectors[0, :5] == pytest.approx(EXAMPLE_SENTENCE, abs=2e-4)
    cosines = vectors @ vectors.T
    assert cosines.diagonal() == pytest.approx(1, abs=1e-5)
    assert (cosines - numpy.eye(5)).argmax(axis=1)[1:].tolist() == [3, 4, 1, 2]


@pytest.mark.long
def test_embedding_model_can_be_loaded_from_a_local_folder(
    table: pyarrow.Table, folder: Path, tmp_path: Path
) -> None:
    [model] = (folder / "hub").glob("*/snapshots/*")
    for name in ("examples", "books"):
        (tmp_path / name).symlink_to(folder / name)
    assert run(tmp_path, "--set", f"model={model}") == table
    assert not (tmp_path / "hub").exists()


@pytest.mark.long
def test_the_vectors_feed_a_training_loop(
    folder: Path, table: pyarrow.Table, tmp_path: Path
) -> None:
    (tmp_path / "examples").symlink_to(EXAMPLES)
    (tmp_path / "hub").symlink_to(folder / "hub")
    (tmp_path / "books").mkdir()
    for name, text in ("cats", "The cat caught {} mice."), ("banks", "The bank lent {} euros."):
        (tmp_path / "books" / f"{name}.txt").write_text("\n\n".join(map(text.format, range(30))))
    run(tmp_path)
    command = [sys.executable, "examples/embeddings/train.py", "vectors/"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert done.stdout.startswith("float32 weights find the file of 100%"), done.stderr
