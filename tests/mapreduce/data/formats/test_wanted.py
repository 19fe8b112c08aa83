"""`Wanted` is part of stored operations, so its caches must not reach their fingerprints."""

import pickle

from mapreduce.data.formats.wanted import Wanted
from mapreduce.engine.usercode.fingerprints.values import Digests


def test_lookup_changes_neither_pickle_nor_fingerprint():
    wanted = Wanted(("id",), any_case=("town",), may_lack=True)

    def forms():
        return pickle.dumps(wanted), Digests(lambda code: code.__qualname__).of("", wanted)

    before = forms()
    assert wanted.includes("Town")
    assert forms() == before
    assert pickle.loads(before[0]) == wanted
