"""A reference implementation of examples/near_duplicates.py with Dask bags.

`python -m tests.examples.dask_near_duplicates OUTPUT TEXTS`

A bag can be joined only with what fits into memory, so the labels are a list in this process.
"""

import sys
import zlib

import dask
import numpy as np
from dask import bag

BANDS, ROWS = 16, 8
FACTORS = np.random.RandomState(1).randint(1 << 63, size=(BANDS * ROWS, 1), dtype="u8") * 2 + 1


def bands(line):
    name, _, text = line.partition("\t")
    words = [b"", b"", *text.lower().encode().split(), b""]
    runs = map(b" ".join, zip(words, words[1:], words[2:]))
    hashes = np.fromiter(map(zlib.crc32, runs), dtype="u8") + 1
    least = (FACTORS * hashes).min(axis=1).reshape(BANDS, ROWS).sum(axis=1)
    return [(band, name) for band in least.tolist()]


def links(band, pairs):
    first, *others = sorted(name for _, name in pairs)
    return [link for other in others for link in ((first, other), (other, first))]


def groups(texts):
    buckets = texts.map(bands).flatten().groupby(lambda pair: pair[0])
    edges = buckets.starmap(links).flatten().distinct().persist()
    labels = edges.map(lambda edge: (edge[0], min(edge))).foldby(0, min).pluck(1).compute()
    while True:
        offers = edges.join(labels, 0, 0).map(lambda rows: (rows[1][1], rows[0][1]))
        both = bag.concat([offers, bag.from_sequence(labels, npartitions=1)])
        before, labels = labels, both.foldby(0, min).pluck(1).compute()
        if dict(labels) == dict(before):
            return bag.from_sequence(labels, npartitions=1)


if __name__ == "__main__":
    with dask.config.set(scheduler="processes", num_workers=2):
        found = groups(bag.read_text(sys.argv[2], blocksize="4MiB"))
        found.map("\t".join).to_textfiles(f"{sys.argv[1]}/part-*", last_endline=True)
