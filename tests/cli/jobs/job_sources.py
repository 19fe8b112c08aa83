"""Job source code that the tests of several commands submit."""

SLOW = """\
import time
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        while True:
            time.sleep(0.01)

class MyReducer(Reducer): ...
"""
