"""What is known about the state of common libraries. This module imports only those of Python."""

import csv
import functools
import gc
import inspect
import re
import sys
from collections.abc import Callable
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.executor.warm.log_levels import named_loggers
from mapreduce.usercode.shipping.ownership import is_own, is_own_file

_OF_THE_ENGINE = {
    *("dynamo", "mapreduce", "__main__", "__mp_main__", "_distutils_hack", "coverage"),
    *("cloudpickle", "gevent", "greenlet", "lz4", "msgpack", "msgspec", "psutil"),
    *("typing_extensions", "zerorpc", "zmq", "zstandard"),
}
_LARGE = {
    *("numpy", "pandas", "polars", "pyarrow", "scipy", "sklearn", "sympy"),
    *("catalogue", "confection", "spacy", "thinc"),
    *("huggingface_hub", "kernels", "sentence_transformers", "torch", "torchgen", "transformers"),
}
"""Comparing these would take seconds, and each release fills other tables at its first use. Only
their `SETTINGS` and `_SETTING_MODULES` are compared."""
_COMPILED = {
    *("aiohttp", "chardet", "charset_normalizer", "httpx", "requests", "urllib3"),
    *("lxml", "markupsafe", "orjson", "pydantic_core", "ujson", "yaml"),
    *("mmh3", "rapidfuzz", "regex", "tokenizers", "xxhash"),
    *("PIL", "cv2", "shapely"),
    *("faiss", "lightgbm", "onnxruntime", "safetensors", "xgboost"),
}
"""These have compiled code, or load some. Ordinary use leaves nothing in C that changes an answer,
and `library_changes` finds their setters."""
_SETTING_MODULES = re.compile(
    r"huggingface_hub\.constants|pandas\._config\.config"
    r"|spacy\.(lang\.(\w+\.)?(punctuation|stop_words)|tokens\.underscore)"
)
_OFTEN_PATCHED = ("asyncio", "builtins", "datetime", "json", "socket", "ssl", "threading", "time")

SETTINGS: dict[str, Callable[[Any], object]] = {
    "builtins": lambda _: _patches(),
    "catalogue": lambda catalogue: [  # the registry of spaCy, which adds its own at the first use
        name for name, entry in catalogue.REGISTRY.items() if _has_users_code(entry)
    ],
    "csv": lambda _: (csv.field_size_limit(), csv.list_dialects()),
    "decimal": lambda decimal: decimal.DefaultContext,
    "logging": lambda logging: [
        logging.root.manager.disable,
        *(
            (one.name, one.propagate, one.disabled, *one.filters)
            for one in (logging.root, *named_loggers())
            if one.disabled or one.filters or not one.propagate
        ),
    ],
    "numpy": lambda numpy: (numpy.geterr(), numpy.get_printoptions()),
    "sklearn": lambda sklearn: sklearn.get_config(),
    "torch": lambda torch: (
        *(torch.initial_seed(), torch.get_default_dtype(), torch.is_grad_enabled()),
        *(torch.is_inference_mode_enabled(), torch.are_deterministic_algorithms_enabled()),
        *(torch.is_autocast_enabled(), _depth_of_autocast(torch), torch.is_anomaly_enabled()),
    ),
    "tracemalloc": lambda tracemalloc: tracemalloc.is_tracing(),
}
"""For a module, a function that reads its settings."""
DATA = {"DataFrame", "Generator", "RandomState", "Series", "Tensor", "ndarray"}
"""The classes of the large libraries in which other libraries keep data."""

_OF_PYTHON = frozenset(
    {"__annotations__", "__annotations_cache__", "__annotate_func__", "__slotnames__"}
    | {"_inverted_", "_value2member_map_"}  # of enums
    | {"__builtins__", "__loader__", "__path__", "__spec__", "__warningregistry__", "_abc_impl"}
)
_HARMLESS = {
    "PIL": {"_initialized"},
    "dateutil": {
        f"_{owner}__{name}"
        for owner in ("GettzFunc", "TzOffsetFactory", "TzStrFactory")
        for name in ("instances", "strong_cache")
    },
    "httpx": {"HTTPCORE_EXC_MAP"},
    "httpx2": {"HTTPCORE_EXC_MAP"},
    "jinja2": {"_lexer_cache"},
    "joblib": {"_actual_context", "physical_cores_cache"},
    "lightgbm": {"aliases"},
    "nltk": {"_regexp"},
    "pydantic": {"_plugins"},
    "regex": {"_cache", "_locale_sensitive", "_named_args", "_replacement_cache"},
    "soupsieve": {"_re_pattern"},
    "tqdm": {"_instances", "_lock", "monitor", "mp_lock"},
}
"""By package, the variables and attributes that ordinary use fills and that change no answer."""
_ONLY_TABLES = {"pytz", "threadpoolctl", "unidecode"}
"""These have no settings of their own, and load their tables bit by bit."""
_DEPENDENCIES = {
    *("_polars_runtime_32", "bottleneck", "dateutil", "numexpr", "six", "tzdata"),
    *("gmpy2", "joblib", "mpmath", "narwhals", "networkx"),
    *("blis", "cymem", "murmurhash", "preshed", "spacy_legacy", "spacy_loggers", "srsly", "weasel"),
    *("aiohappyeyeballs", "aiosignal", "attr", "frozenlist", "multidict", "propcache", "yarl"),
    *("anyio", "certifi", "h11", "httpcore", "httpcore2", "httpx2", "idna", "truststore"),
    *("annotated_doc", "annotated_types", "pydantic", "typing_inspection"),
    *("click", "pygments", "rich", "shellingham", "tqdm", "typer", "wasabi"),
    *("defusedxml", "filelock", "fsspec", "jinja2", "packaging", "simplejson"),
    "_remote_module_non_scriptable",  # of torch
}
"""What the engine and the known libraries import."""
_SELF_CONTAINED = _LARGE | _COMPILED | _ONLY_TABLES | _DEPENDENCIES | {"bs4", "nltk", "soupsieve"}
"""Their imports change no answer of other modules. Before you add one, compare the variables of
Python's modules around its import, and read what the top level of its files does to others."""
_PLUGINS = (
    "idna.codec",
    "pandas.core.arrays.arrow.extension_types",  # teaches pyarrow periods and intervals
    "sklearn.experimental",
)
"""The exceptions among their modules."""


def is_basic(module: str) -> bool:
    """True for a module of Python or of the engine, whose state every task changes."""
    package = module.partition(".")[0]
    is_of_python = package in sys.stdlib_module_names or package.startswith("_sysconfigdata")
    return is_of_python or package in _OF_THE_ENGINE


def is_library(name: str) -> bool:
    """True for a loaded module that is neither basic nor the user's. A lazy one stays lazy."""
    if is_basic(name):
        return False
    kind = type(module := sys.modules.get(name))
    if module is None or kind is ModuleType or kind.__module__.startswith("mapreduce."):
        return not is_own(name)
    file = inspect.getattr_static(module, "__file__", None)
    return not (isinstance(file, str) and is_own_file(file))


def is_known(module: str) -> bool:
    """True for a library whose compiled code is no reason for doubt."""
    return module.partition(".")[0] in _LARGE | _COMPILED


def is_self_contained(module: str) -> bool:
    """True for a module of a library that may stay for a run that would not import it."""
    if module.endswith("__mypyc"):  # it only holds the code of modules that count themselves
        return True
    return module.partition(".")[0] in _SELF_CONTAINED and not module.startswith(_PLUGINS)


@functools.cache
def is_compared(module: str) -> bool:
    if (package := module.partition(".")[0]) in _LARGE:
        return bool(_SETTING_MODULES.fullmatch(module))
    return not (is_basic(module) or package in _ONLY_TABLES)


@functools.cache
def harmless_names(package: str) -> frozenset[str]:
    return _OF_PYTHON.union(_HARMLESS.get(package, ()))


def _has_users_code(entry: Any) -> bool:
    """True for a function or class of the user, and for a library's closure around one."""
    parts = entry, *gc.get_referents(*getattr(entry, "__closure__", None) or ())
    modules = {str(part.__module__) for part in parts if isinstance(part, type | FunctionType)}
    return any(name == "__main__" or name not in sys.modules or is_own(name) for name in modules)


def _depth_of_autocast(torch: Any) -> Any:
    """The number of open `autocast` blocks, for any device. torch has no getter for it."""
    torch.autocast_increment_nesting()
    return torch.autocast_decrement_nesting()


def _patches() -> list[str]:
    """The functions and classes of Python that a library has replaced by its own."""
    return [
        f"{module}.{name}"
        for module in filter(sys.modules.get, _OFTEN_PATCHED)
        for name, value in vars(sys.modules[module]).copy().items()
        if issubclass(type(value), (type, FunctionType)) and is_compared(str(value.__module__))
    ]
