"""Cleans a corpus in one job: it drops bad and repeated documents, and says why.

    mapreduce run examples/clean_corpus.py 'crawl/*.jsonl' -o clean/

Input: JSON lines with the fields id and text; lines may be broken. Output: four Parquet files with
the columns id, text, words and file. The summary counts the rejected documents by reason, and
clean/_rejected-* has them. Of documents that differ only in case and spaces, the first is kept.
"""

import hashlib
import json
import unicodedata

import mapreduce
from mapreduce import Dataset, Job

MIN_WORDS = 5
MIN_LETTERS = 0.6
"""The minimum fraction of letters and spaces. Prose is above it; tables and code are below."""


def parsed(line):
    context = mapreduce.context()
    try:
        document = json.loads(line)
        text = " ".join(unicodedata.normalize("NFKC", document["text"]).split())
        text.encode()  # raises for a lone surrogate, which JSON allows but UTF-8 does not
        name = str(document["id"])
    except (ValueError, KeyError, TypeError):
        context.reject(line, "broken")
    else:
        yield {"id": name, "text": text, "words": len(text.split()), "file": context.input}


def is_prose(document):
    text = document["text"]
    if document["words"] < MIN_WORDS:
        return mapreduce.context().reject(document, "too short")
    if sum(char.isalpha() or char == " " for char in text) < MIN_LETTERS * len(text):
        return mapreduce.context().reject(document, "few letters")
    return True


def by_content(document):
    return hashlib.sha256(document["text"].casefold().encode()).digest(), document


def first_only(_, documents):
    yield next(documents)
    for repeated in documents:
        mapreduce.context().reject(repeated, "repeated")


def job() -> Job:
    return (
        Dataset.read(format="text:errors=surrogateescape")
        .flat_map(parsed)
        .filter(is_prose)
        .map(by_content)
        .map_groups(first_only)
        .to_job("clean", format="parquet", files=4, rejects=True)
    )
