"""Learns from the vectors of embed.py which file a paragraph is from.

    python examples/embeddings/train.py vectors/

The model is a softmax regression, trained by gradient descent in NumPy. Its batches are matrices of
float32, of which only a few are in memory; for PyTorch, `torch.from_numpy` makes tensors of them.
"""

import sys

import numpy

from mapreduce import Dataset

EPOCHS = 10
BATCH = 32
RATE = 2.0


def trained(rows: Dataset, files: int, dimensions: int):
    weights = numpy.zeros((dimensions, files), "float32")
    for epoch in range(EPOCHS):
        for batch in rows.iter_batches(BATCH, format="numpy", shuffle_seed=epoch, runner="inline"):
            vectors = batch["vector"]
            labels = batch["label"]
            odds = numpy.exp(vectors @ weights)
            errors = odds / odds.sum(axis=1, keepdims=True)
            errors[numpy.arange(len(labels)), labels] -= 1
            weights = weights - RATE * vectors.T @ errors / len(labels)
    return weights


def main(folder: str) -> None:
    rows = Dataset.read(folder)
    labels = dict(rows.map(lambda row: row["file"]).distinct().sort().zip_with_index())
    labelled = rows.map(lambda row: {"vector": row["vector"], "label": labels[row["file"]]})
    train, test = labelled.split([0.8, 0.2])
    weights = trained(train.shuffle().persist(), len(labels), len(rows.take(1)[0]["vector"]))
    share = test.mean(lambda row: int((row["vector"] @ weights).argmax() == row["label"]))
    print(f"{weights.dtype} weights find the file of {share or 0:.0%} of the other paragraphs")


if __name__ == "__main__":
    main(sys.argv[1])
