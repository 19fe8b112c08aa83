"""Reads and writes the settings of csv, NumPy, pandas and Pillow, without importing the last three.

Another thread may be importing a library, so a module in `sys.modules` can still be incomplete.
"""

import contextlib
import csv
import operator
import sys
from collections.abc import Callable
from typing import Any

_DIALECT = (
    *("delimiter", "doublequote", "escapechar", "lineterminator"),
    *("quotechar", "quoting", "skipinitialspace", "strict"),
)
_options_of_dialect = operator.attrgetter(*_DIALECT)
_FIELD_LIMIT = None
"""The key of the field size limit among the options of csv. The other keys name dialects."""
_CSV_DEFAULTS = {
    _FIELD_LIMIT: 128 << 10,
    "excel": (",", True, None, "\r\n", '"', csv.QUOTE_MINIMAL, False, False),
    "excel-tab": ("\t", True, None, "\r\n", '"', csv.QUOTE_MINIMAL, False, False),
    "unix": (",", True, None, "\n", '"', csv.QUOTE_ALL, False, False),
}
_NUMPY_DEFAULTS = {"divide": "warn", "over": "warn", "under": "ignore", "invalid": "warn"}
_PANDAS_CONFIG = "pandas._config.config"
"""pandas has no public way to list its options, or to set them without deprecation warnings."""


def _csv_options() -> dict[str | None, Any]:
    dialects = {name: _options_of_dialect(csv.get_dialect(name)) for name in csv.list_dialects()}
    return {_FIELD_LIMIT: csv.field_size_limit()} | dialects


def _set_csv_options(options: dict[str | None, Any]) -> None:
    for name in set(csv.list_dialects()).difference(options):
        csv.unregister_dialect(name)
    for key, value in options.items():
        if key is _FIELD_LIMIT:
            csv.field_size_limit(value)
        else:
            csv.register_dialect(key, **dict(zip(_DIALECT, value)))


def _numpy_errors() -> dict[str, Any]:
    """Return the mode for each kind of error, paired with its handler if the mode needs one."""
    numpy: Any = sys.modules.get("numpy")
    modes = numpy.geterr() if hasattr(numpy, "geterrcall") else {}
    return {
        kind: (mode, numpy.geterrcall()) if mode in ("call", "log") else mode
        for kind, mode in modes.items()
    }


def _set_numpy_errors(modes: dict[str, Any]) -> None:
    for kind, mode in modes.items():
        if isinstance(mode, tuple):
            mode, handler = mode
            sys.modules["numpy"].seterrcall(handler)
        sys.modules["numpy"].seterr(**{kind: mode})


def _registered_pandas_options() -> dict[str, Any]:
    return dict(getattr(sys.modules.get(_PANDAS_CONFIG), "_registered_options", {}))


def _default_pandas_options() -> dict[str, Any]:
    return {key: option.defval for key, option in _registered_pandas_options().items()}


def _pandas_options() -> dict[str, Any]:
    keys = _registered_pandas_options()
    return {key: operator.getitem(*sys.modules[_PANDAS_CONFIG]._get_root(key)) for key in keys}


def _set_pandas_options(values: dict[str, Any]) -> None:
    """Set the options that this version of pandas has."""
    for key, option in _registered_pandas_options().items():
        group, name = sys.modules[_PANDAS_CONFIG]._get_root(key)
        if key in values and group[name] != values[key]:
            group[name] = values[key]
            if option.cb:
                with contextlib.suppress(ImportError):  # Some callbacks need matplotlib or IPython.
                    option.cb(key)


def _variable(module: str, name: str, default: object) -> tuple[Callable[..., Any], ...]:
    def read() -> dict[str, Any]:
        names = getattr(sys.modules.get(module), "__dict__", {})
        return {name: names[name]} if name in names else {}

    return read, lambda values: vars(sys.modules[module]).update(values), {name: default}.copy


# Each setting's getter, setter, and getter of its defaults.
CSV = _csv_options, _set_csv_options, _CSV_DEFAULTS.copy
NUMPY = _numpy_errors, _set_numpy_errors, _NUMPY_DEFAULTS.copy
PANDAS = _pandas_options, _set_pandas_options, _default_pandas_options
PILLOW_LIMIT = _variable("PIL.Image", "MAX_IMAGE_PIXELS", 2**30 // 12)
PILLOW_TRUNCATION = _variable("PIL.ImageFile", "LOAD_TRUNCATED_IMAGES", False)
