"""What `contents` knows about the objects of common libraries. It imports none of them."""

import functools
import gc
import inspect
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePath
from typing import Any

Reader = Callable[[Any], Iterable[Any]]
"""Returns the parts of an object. They may be made for the purpose."""

_CACHES = {
    "pandas": {"_references", "_id"},
    "scipy": {"_has_canonical_format", "_has_sorted_indices"},
    "sentence_transformers": {"training"},  # each `encode` turns it off
    "torch.ScriptModule": {"forward"},
    "transformers": {
        "_tokenizer",
        "call_count",
        "deprecation_warnings",
        "_in_target_context_manager",
    },
}
"""Attributes that change when an object is only used, by package or by class."""
_HANDLES = {
    "PIL.Image": {"im", "_im"},
    "faiss.Index": {"this"},
    "lightgbm.Booster": {"_handle"},
    "polars.DataFrame": {"_df"},
    "polars.Series": {"_s"},
    "torch.ScriptModule": {"_c", "_concrete_type", "_buffers", "_modules", "_parameters"},
    "xgboost.Booster": {"handle"},
}
"""Attributes that lead to C, where the class's entry in `_READERS` reads the state."""
_ARRAY_ITEMS = 1 << 20
"""How much of an array with gaps is copied at a time."""
_TENSOR_SUMS = 1021
"""A prime, so that rows of the usual lengths can't change places unseen."""


def counts(kind: type, name: str) -> bool:
    """False for a cache or a handle among the attributes of a library's object."""
    if issubclass(kind, PurePath) or name.strip("_").endswith("cache"):
        return False
    if isinstance(inspect.getattr_static(kind, name, None), functools.cached_property):
        return False
    return not any(name in one.get(key, ()) for one in (_CACHES, _HANDLES) for key in _keys(kind))


def reader_of(kind: type) -> Reader | None:
    """For what the objects of a known class have besides their attributes."""
    return next(filter(None, map(_READERS.get, _keys(kind))), None)


def _keys(kind: type) -> Iterator[str]:
    """Its names in the tables here. Inner modules are left out, as libraries rename them."""
    for base in kind.__mro__:
        package = str(base.__module__).partition(".")[0]
        yield from (f"{package}.{base.__name__}", package)


def _array(value: Any) -> Iterator[Any]:
    array = sys.modules["numpy"].asarray(value)
    yield from (array.dtype.str, *array.shape, *array.strides)
    if array.dtype.hasobject:
        yield from array.ravel().tolist()
    elif not array.flags.writeable or _is_in_file(value):
        yield array.ctypes.data
    elif array.flags.forc:
        yield zlib.crc32(array.ravel("K").view("u1"))
    else:
        for start in range(0, array.size, _ARRAY_ITEMS):
            yield zlib.crc32(array.flat[start : start + _ARRAY_ITEMS].tobytes())


def _is_in_file(array: Any) -> bool:
    """Such an array may be larger than memory, and a new process would see its changes too."""
    while array is not None and not isinstance(array, sys.modules["numpy"].memmap):
        array = getattr(array, "base", None)
    return array is not None and array.mode in ("r+", "w+")


def _tensor(tensor: Any) -> Iterator[Any]:
    """Its bytes are summed where they are, which may be a GPU. The version alone would miss a
    change through `.data`."""
    torch = sys.modules["torch"]
    yield from (str(tensor.dtype), str(tensor.device), *tensor.shape)
    yield from (tensor.requires_grad, tensor.grad, tensor.is_inference() or tensor._version)
    if tensor.is_meta or not tensor.numel():
        return
    plain = tensor.int_repr() if tensor.is_quantized else tensor.detach()
    data = plain.contiguous().view(-1).view(torch.uint8)
    start = -data.storage_offset() % 8
    end = start + max(0, len(data) - start) // (8 * _TENSOR_SUMS) * (8 * _TENSOR_SUMS)
    parts = [data[:start], data[end:]]
    if end > start:
        parts.append(data[start:end].view(torch.int64).view(-1, _TENSOR_SUMS).sum(0))
    yield from (zlib.crc32(part.cpu().numpy()) for part in parts)


def _script(module: Any) -> Iterable[Any]:
    return [*(one.training for one in module.modules()), *module.parameters(), *module.buffers()]


def _faiss_index(index: Any) -> Iterable[Any]:
    """In blocks, as memory may have no room for a copy."""
    faiss, sums = sys.modules["faiss"], []

    def write(block: bytes) -> int:
        sums.append(zlib.crc32(block))
        return len(block)

    faiss.write_index(index, faiss.PyCallbackIOWriter(write))
    return sums


def _memory(value: Any) -> Iterable[Any]:
    with memoryview(value) as memory:
        return [len(memory) if memory.readonly else zlib.crc32(memory)]


def _polars_frame(frame: Any) -> Iterable[Any]:
    try:
        return repr(frame.schema), zlib.crc32(frame.hash_rows().to_numpy())
    except sys.modules["polars"].exceptions.PanicException as panic:  # which is no `Exception`
        raise TypeError("Polars can't hash one of the columns") from panic


def _database(connection: Any) -> Iterable[Any]:
    versions = [
        connection.execute(f"pragma {one}.schema_version").fetchone() for one in ("main", "temp")
    ]
    return [connection.total_changes, connection.in_transaction, *versions]


def _identity(value: Any) -> Iterable[Any]:
    return [id(value)]


_CONSTANTS = (
    *("_struct.Struct", "random.SystemRandom", "zoneinfo.ZoneInfo"),
    *("pyarrow._PandasConvertible", "shapely.Geometry", "shapely.STRtree"),
    *("onnxruntime.InferenceSession", "onnxruntime.ModelMetadata", "onnxruntime.NodeArg"),
    *("onnxruntime.OrtEpDevice", "onnxruntime.OrtMemoryInfo", "onnxruntime.SessionOptions"),
)
"""Nothing that these classes keep in C can change their answers."""
_VIEWS = ("dict_items", "dict_keys", "dict_values", "mappingproxy", "property", "staticmethod")
"""These built-in classes only refer to other objects."""
_READERS: dict[str, Reader] = {
    **{f"builtins.{name}": gc.get_referents for name in _VIEWS},
    **dict.fromkeys(_CONSTANTS, _identity),
    "PIL.Image": lambda image: [zlib.crc32(image.tobytes())],
    "_thread.RLock": lambda lock: [repr(lock)],
    "_thread.lock": lambda lock: [lock.locked()],
    "array.array": _memory,
    "builtins.bytearray": _memory,
    "collections.OrderedDict": lambda value: [*value, *dict.values(value)],
    "faiss.Index": _faiss_index,
    "lightgbm.Booster": lambda booster: [booster.model_to_string(-1)],
    "mmap.mmap": lambda file: [file.tell(), *_memory(file)],
    "numpy.ndarray": _array,
    "pathlib.PurePath": lambda path: [str(path)],
    "polars.DataFrame": _polars_frame,
    "polars.Series": lambda series: _polars_frame(series.to_frame()),
    "random.Random": lambda generator: generator.getstate(),
    "sqlite3.Connection": _database,
    "sqlite3.Row": tuple,
    "torch.ScriptModule": _script,
    "torch.Tensor": _tensor,
    "transformers.PreTrainedTokenizerBase": lambda tokenizer: [len(tokenizer)],
    "weakref.ReferenceType": lambda reference: [reference()],
    "xgboost.Booster": lambda booster: [booster.save_raw(), booster.save_config()],
    # These note each word that they meet.
    "spacy.StringStore": _identity,
    "spacy.Vocab": lambda vocab: [id(vocab), vocab.vectors.data],
}
