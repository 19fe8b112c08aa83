"""Counts words, but waits in its reducers, so that you can look at a running job or kill it.

    mapreduce run examples/held_wordcount.py book.txt -o out/ --set hold=$PWD/hold

Input and output are those of wordcount. The reducers wait as long as the file `hold` exists on
their machine: `touch hold` before the job starts, and `rm hold` to let it finish.
"""

import os
import time
from pathlib import Path

from mapreduce import Mapper, Reducer


class MyMapper(Mapper):
    def map(self, key, value):
        for word in value.split():
            yield word, 1


class MyCombiner(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


class MyReducer(MyCombiner):
    def cleanup(self):  # called after the reducer's last key
        while Path(self.context.params["hold"]).exists():
            self.context.status = f"held in process {os.getpid()}"
            time.sleep(0.1)
