"""Compares examples/embeddings with a handwritten process pool that calls the same functions.

Both embed 1,024 paragraphs with all-MiniLM-L6-v2 and write Parquet. The benchmark needs the
`embeddings` extra.
"""

from pathlib import Path

from benchmarks.data import zipf
from benchmarks.support import cache
from benchmarks.support.contest import Aim, Answer, Contestant, python, run_contest

FILES = 32
PARAGRAPHS = 1024
NEEDS = ("huggingface_hub", "onnxruntime", "pyarrow", "tokenizers")
BY_HAND = Contestant("by hand, multiprocessing", python("embeddings", "by-hand"), NEEDS)
OURS = Contestant("`local` runner, Dataset", python("embeddings", "ours"), NEEDS)


def books() -> Path:
    """Generate a folder of text files with sixty-word paragraphs."""

    def write(folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        lines = zipf.documents(1 << 20).read_text().splitlines()[:PARAGRAPHS]
        for number in range(FILES):
            (folder / f"{number:02}.txt").write_text("\n\n".join(lines[number::FILES]))

    return cache.made(f"paragraphs-{PARAGRAPHS}-in-{FILES}", write)


def same_vectors(folder: Path) -> Answer:
    """Count the rows, and hash each paragraph with the index of its vector's largest element.

    Whole vectors can't be compared, because their last digits depend on the batch.
    """
    import pyarrow.parquet

    rows = pyarrow.parquet.read_table(sorted(folder.glob("part-*"))).to_pylist()
    largest = (row["vector"].index(max(row["vector"])) for row in rows)
    return len(rows), sum(hash((row["text"], index)) for row, index in zip(rows, largest))


def main() -> None:
    if OURS.missing:
        print(f"not installed: {', '.join(OURS.missing)} (pip install '.[embeddings]')")
        return
    from examples.embeddings import embed

    model = [
        Path(embed.file_of(embed.MODEL, name)) for name in ("tokenizer.json", "onnx/model.onnx")
    ]
    run_contest(
        (BY_HAND, OURS), [books(), *model], [Aim(OURS.name, BY_HAND.name, 1.1)], same_vectors
    )


if __name__ == "__main__":
    main()
