"""Finds groups of texts that are nearly the same, with MinHash. It needs NumPy.

    python examples/near_duplicates.py texts.tsv out/

Input: TSV with the name of a text, and the text. Output: for each text that has near-duplicates,
its name and the first name of its group. To remove them, drop the texts whose two names differ.

A text is the set of its runs of three words. If two such sets share the fraction s, each of their
MinHashes is equal with the probability s (Broder, "On the Resemblance and Containment of
Documents", 1997). Texts are linked if all hashes in one band are equal: almost always for s = 0.9,
and almost never for s = 0.3 (Leskovec, Rajaraman & Ullman, "Mining of Massive Datasets", 3.4).

A group is all that is connected by links. In each round every text takes the least label of its
neighbours, until no label changes. `persist` keeps a round from computing the earlier ones again.
"""

import sys
import zlib

import numpy as np

from mapreduce import Dataset

BANDS = 16
ROWS = 8
FACTORS = np.random.RandomState(1).randint(1 << 63, size=(BANDS * ROWS, 1), dtype="u8") * 2 + 1


def bands(line):
    name, _, text = line.partition("\t")
    words = [b"", b"", *text.lower().encode().split(), b""]
    runs = map(b" ".join, zip(words, words[1:], words[2:]))
    hashes = np.fromiter(map(zlib.crc32, runs), dtype="u8") + 1
    least = (FACTORS * hashes).min(axis=1).reshape(BANDS, ROWS).sum(axis=1)
    return [(band, name) for band in least.tolist()]


def links(band, names):
    """Link each name with the first only, because a large group would have too many pairs."""
    first, *others = sorted(names)
    return [link for other in others for link in ((first, other), (other, first))]


def groups(texts: Dataset, **how) -> Dataset:
    edges = texts.flat_map(bands).map_groups(links).distinct().persist(**how)
    labels = edges.map(lambda edge: (edge[0], min(edge))).reduce_by_key("min")
    while True:
        offers = edges.join(labels).map(lambda pair: pair[1])
        before = labels
        labels = offers.union(labels).reduce_by_key("min").persist()
        if not labels.join(before).filter(lambda pair: pair[1][0] != pair[1][1]).count():
            return labels


if __name__ == "__main__":
    groups(Dataset.read(sys.argv[1], format="text")).write(sys.argv[2])
