"""Embeddings of 1,024 paragraphs with all-MiniLM-L6-v2 into Parquet: examples/embeddings,
beside a process pool by hand that calls the same functions. It needs the extra `embeddings`."""

from pathlib import Path

from benchmarks.data import zipf
from benchmarks.support import cache
from benchmarks.support.contest import Aim, Answer, Contestant, hold, python

FILES = 32
PARAGRAPHS = 1024
NEEDS = ("huggingface_hub", "onnxruntime", "pyarrow", "tokenizers")
BY_HAND = Contestant("by hand, multiprocessing", python("embeddings", "by-hand"), NEEDS)
OURS = Contestant("`local` runner, Dataset", python("embeddings", "ours"), NEEDS)


def books() -> Path:
    """A folder of files with paragraphs of sixty words."""

    def write(folder: Path) -> None:
        folder.mkdir(exist_ok=True)
        lines = zipf.documents(1 << 20).read_text().splitlines()[:PARAGRAPHS]
        for number in range(FILES):
            (folder / f"{number:02}.txt").write_text("\n\n".join(lines[number::FILES]))

    return cache.made(f"paragraphs-{PARAGRAPHS}-in-{FILES}", write)


def same_vectors(folder: Path) -> Answer:
    """The last digits of a vector depend on its batch, so only its largest element is compared."""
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
    hold((BY_HAND, OURS), [books(), *model], [Aim(OURS.name, BY_HAND.name, 1.1)], same_vectors)


if __name__ == "__main__":
    main()
