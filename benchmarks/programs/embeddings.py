"""Runs the embeddings example as a job, or in a pool that loads the model once per process."""

import functools
import multiprocessing
import os
import sys
from pathlib import Path

from examples.embeddings import embed

PROCESSES = 2


def embed_file(output: Path, model: str, path: Path) -> None:
    import numpy
    import pyarrow.parquet

    table = pyarrow.Table.from_pylist(list(embed.paragraphs((path.name, path.read_text()))))
    texts = table["text"].to_pylist()
    batches = (texts[start : start + embed.BATCH] for start in range(0, len(texts), embed.BATCH))
    vectors = numpy.concatenate([embed.vectors(model, batch) for batch in batches])
    column = pyarrow.FixedSizeListArray.from_arrays(vectors.reshape(-1), vectors.shape[1])
    pyarrow.parquet.write_table(table.append_column("vector", column), output / f"part-{path.stem}")


def by_hand(output: str, books: str, model: str) -> None:
    Path(output).mkdir()
    work = functools.partial(embed_file, Path(output), model)
    with multiprocessing.get_context("spawn").Pool(PROCESSES) as pool:
        pool.map(work, sorted(Path(books).iterdir()), chunksize=1)


def ours(output: str, books: str, model: str) -> None:
    embed.job(model).run(books, output=output, processes=PROCESSES)


if __name__ == "__main__":
    os.environ |= {"OMP_NUM_THREADS": "1", "RAYON_NUM_THREADS": "1"}  # one thread per process
    name, output, books, tokenizer, _ = sys.argv[1:]
    {"by-hand": by_hand, "ours": ours}[name](output, books, str(Path(tokenizer).parent))
