"""A vector for each paragraph, from the model all-MiniLM-L6-v2: similar texts get similar vectors.

    pip install huggingface-hub onnxruntime pyarrow 'tokenizers>=1'
    mapreduce run examples/embeddings/embed.py 'books/*.txt' -o vectors/

Input: text files with empty lines between paragraphs; each file goes to one task. Output: Parquet
with the columns file, paragraph (its number, from 0), text and vector. A vector is 384 float32 and
has the length 1, so the dot product of two is their cosine. The model reads the first 256 tokens.

The model (90 MB) is downloaded from Hugging Face, once for each machine. `--set model=` names
another one, or a folder that has tokenizer.json and onnx/model.onnx on every machine. Each process
loads it once, however many tasks it runs. (Reimers & Gurevych, "Sentence-BERT", 2019.)
"""

import functools
import os
import re
from pathlib import Path

import numpy

from mapreduce import Dataset, Job, per_process

MODEL = "Xenova/all-MiniLM-L6-v2"
TOKENS = 256
BATCH = 32
SPLIT_BYTES = 32 << 10
"""The input per task: about a second of work. The default would run a small input on one core."""


def paragraphs(file):
    name, content = file
    texts = (" ".join(text.split()) for text in re.split(r"\n\s*\n", content))
    for number, text in enumerate(filter(None, texts)):
        yield {"file": name, "paragraph": number, "text": text}


def file_of(model, name):
    if Path(model).is_dir():
        return str(Path(model, name))
    from huggingface_hub import hf_hub_download

    return hf_hub_download(model, name)


@per_process
def loaded(model):
    import onnxruntime
    from tokenizers import Padding, Tokenizer, Truncation

    tokenizer = Tokenizer.from_file(file_of(model, "tokenizer.json"))
    tokenizer.truncation = Truncation(TOKENS)
    tokenizer.padding = Padding()  # to the longest text of a batch
    options = onnxruntime.SessionOptions()
    # Use only this task's share of the cores. By default, every process would use them all.
    options.intra_op_num_threads = int(os.environ.get("OMP_NUM_THREADS", 0))
    session = onnxruntime.InferenceSession(file_of(model, "onnx/model.onnx"), options)
    return tokenizer.compile(), session


def vectors(model, texts):
    """Return a matrix with each string's embedding: its mean token vector, normalized."""
    tokenizer, session = loaded(model)
    encoded = tokenizer.encode_batch(texts)
    ids = numpy.array([encoding.ids for encoding in encoded])
    mask = numpy.array([encoding.attention_mask for encoding in encoded])
    inputs = {"input_ids": ids, "attention_mask": mask, "token_type_ids": numpy.zeros_like(ids)}
    tokens = session.run(None, {arg.name: inputs[arg.name] for arg in session.get_inputs()})[0]
    sums = (tokens * mask[:, :, None].astype("float32")).sum(axis=1)
    return sums / numpy.linalg.norm(sums, axis=1, keepdims=True)


def with_vectors(model, table):
    columns = {name: table[name] for name in table.column_names}
    return columns | {"vector": vectors(model, table["text"].to_pylist())}


def job(model: str = MODEL) -> Job:
    return (
        Dataset.read(format="whole")
        .flat_map(paragraphs)
        .map_batches(functools.partial(with_vectors, model), size=BATCH, format="arrow")
        .to_job("embed", format="parquet", split_bytes=SPLIT_BYTES)
    )
