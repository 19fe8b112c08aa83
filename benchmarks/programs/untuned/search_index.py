"""Build an inverted index of many small text files with a mapper and a reducer."""

import multiprocessing
import re
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("articles",)
WORD = re.compile(r"[a-z]{3,}")

Posting = tuple[str, int]


def postings(path: str, text: str) -> Iterator[tuple[str, Posting]]:
    """Yield each word of an article, paired with the article's name and the word's count."""
    article = Path(path).stem
    for word, count in Counter(WORD.findall(text.lower())).items():
        yield word, (article, count)


def index_entry(word_postings: Iterable[Posting]) -> str:
    """Format a word's postings in the order of the articles' names."""
    return " ".join(f"{article}:{count}" for article, count in sorted(word_postings))


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the job with the library."""
    from mapreduce import Job, Mapper, Reducer

    class Postings(Mapper):
        def map(self, key: str, value: str) -> Iterator[tuple[str, Posting]]:
            yield from postings(key, value)

    class Entries(Reducer):
        def reduce(self, key: str, values: Iterable[Posting]) -> Iterator[tuple[str, str]]:
            yield key, index_entry(values)

    job = Job("index", mapper=Postings, reducer=Entries, input_format="whole", reducers="auto")
    job.run(inputs[0], output=output, **options)


def _index_files(paths: list[Path]) -> dict[str, list[Posting]]:
    index = defaultdict(list)
    for path in paths:
        for word, posting in postings(str(path), path.read_text()):
            index[word].append(posting)
    return index


def by_hand(inputs: list[str], output: str) -> None:
    """Index half of the files in each process, and merge the two indexes."""
    paths = sorted(Path(inputs[0]).iterdir())
    middle = len(paths) // 2
    index = defaultdict(list)
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for partial_index in pool.imap(_index_files, [paths[:middle], paths[middle:]]):
            for word, word_postings in partial_index.items():
                index[word].extend(word_postings)
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000").open("w") as file:
        file.writelines(f"{word}\t{index_entry(index[word])}\n" for word in sorted(index))


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
