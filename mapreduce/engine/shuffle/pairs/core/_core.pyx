# cython: language_level=3, infer_types=True, auto_pickle=False
# cython: boundscheck=False, wraparound=False, cdivision=True
"""The compiled shuffle core, which encodes, groups, sorts and merges pairs.

The code is in the included .pxi files, and _core.pyi documents the interface. After a change,
compile the core with `make core`. `make fuzz-core` tests it under AddressSanitizer.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize, PyBytes_GET_SIZE
from cpython.datetime cimport (
    date, date_day, date_month, date_new, date_year, datetime, datetime_fold, datetime_hour,
    datetime_microsecond, datetime_minute, datetime_new, datetime_second, datetime_tzinfo,
    import_datetime, timedelta_days, timedelta_microseconds, timedelta_seconds,
)
from cpython.exc cimport PyErr_CheckSignals
from cpython.long cimport PyLong_AsLongLongAndOverflow
from cpython.mem cimport PyMem_RawFree, PyMem_RawRealloc
from cpython.unicode cimport PyUnicode_AsUTF8AndSize, PyUnicode_DecodeUTF8
from libc.math cimport fabs, isnan
from libc.stdint cimport int32_t, int64_t, uint8_t, uint32_t, uint64_t
from libc.stdio cimport snprintf
from libc.string cimport memcmp, memcpy, memset

from datetime import UTC
from functools import partial
from itertools import chain, repeat, starmap
from pickle import dumps, loads

from mapreduce.data.once import Once
from mapreduce.engine.shuffle.ordering import PLAIN as PLAIN_ORDER
from mapreduce.engine.shuffle.ordering import RanksKeys, call_for
from mapreduce.engine.shuffle.blocks import CorruptBlock, unpicklable
from mapreduce.engine.shuffle.codes import DATE_HEAD, DATETIME_HEAD, NAIVE_TAIL, UTC_TAIL
from mapreduce.engine.shuffle.codes import code_of, copies, singleton_of
from mapreduce.engine.shuffle.combining import failed, fold_failed, value_of
from mapreduce.engine.shuffle.sizes import FoldedSizes
from mapreduce.errors import BadPair, is_pair
from mapreduce.values.canonical import is_named_tuple
from mapreduce.values.portable_hash import record_reader, written
from mapreduce.values.snapshots import IMMUTABLE, snapshot

cdef extern from *:
    const unsigned long SOURCE_CHECKSUM  # setup.py defines it
    void prefetch "__builtin_prefetch"(const void* address) noexcept

source_checksum = SOURCE_CHECKSUM
import_datetime()

include "memory.pxi"
include "times.pxi"
include "values.pxi"
include "ranks.pxi"
include "sorting.pxi"
include "blocks.pxi"
include "table.pxi"
include "chunks.pxi"
include "queue.pxi"
include "combining.pxi"
include "buffer.pxi"
include "merge.pxi"
