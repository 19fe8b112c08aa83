"""Reads the specification of a job from the plain dict of a zerorpc call."""

import difflib
from collections.abc import Iterator
from typing import Any

import msgspec

from dynamo.errors import RequestError
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import JobSpec, StepSpec

_SHORT_FIELDS = (*StepSpec.__struct_fields__, "input_format")
"""The shorthand fields that a job's dict may contain in addition to those of `JobSpec`."""
_LOGIN_CHARACTERS = 64


def read(fields: dict[str, Any], owner: str) -> tuple[JobSpec, list[str]]:
    """Convert a dict to a `JobSpec` of `owner`, and return it with warnings for unknown fields.

    As a shorthand, inputs may be plain paths, and a job of one step may have the step's fields at
    the top level. Raises `RequestError` if a field is missing or has the wrong type.

    >>> read({"name": "wc", "inputs": ["/in"], "output": "/out", "priorty": 2}, "ann")[1]
    ["the unknown field 'priorty' is ignored; did you mean 'priority'?"]
    """
    step = {name: fields[name] for name in StepSpec.__struct_fields__ if name in fields}
    if step and "steps" in fields:
        raise RequestError(f"{', '.join(step)}: put this into one of the `steps`, not next to them")
    job = {name: value for name, value in fields.items() if name not in step}
    job.pop("login", None)
    input_format = job.pop("input_format", "text")
    job["inputs"] = [
        {"path": path, "format": input_format} if isinstance(path, str) else path
        for path in _as_list(job.get("inputs"))
    ]
    if step:
        job["steps"] = [step]
    try:
        spec = msgspec.convert({**job, "owner": owner}, JobSpec)
    except msgspec.ValidationError as error:
        raise RequestError(f"the job's specification is wrong: {error}") from None
    warnings = list(_unknown_fields(job, spec))
    if spec.code.kind != "pickle":  # without a version, the job would pass for an old one
        code = msgspec.structs.replace(
            spec.code, pipeline=plan_version.record() | spec.code.pipeline
        )
        spec = msgspec.structs.replace(spec, code=code)
    return spec, warnings


def login(fields: dict[str, Any]) -> str:
    """Return the login name of the job's creator, or "" if the client sent none.

    Other users will see the name, so it is truncated and unprintable characters are removed.

    >>> login({"login": "ann\\n"}), login({})
    ('ann', '')
    """
    name = fields.get("login", "")
    if not isinstance(name, str):
        raise RequestError(f"the job's `login` must be a string, not {type(name).__name__}")
    return "".join(filter(str.isprintable, name[:_LOGIN_CHARACTERS]))


def _as_list(inputs: Any) -> list[Any]:
    if isinstance(inputs, list | tuple):
        return list(inputs)
    raise RequestError("the job's `inputs` must be a list of paths in the store")


def _unknown_fields(raw: Any, converted: Any, path: str = "") -> Iterator[str]:
    """Yield a warning for each field, at any depth, that the conversion to structs ignored."""
    if isinstance(converted, tuple):
        for index, (item, converted_item) in enumerate(zip(raw, converted)):
            yield from _unknown_fields(item, converted_item, f"{path}[{index}]")
    elif isinstance(converted, msgspec.Struct) and isinstance(raw, dict):
        known = converted.__struct_fields__
        for name, value in raw.items():
            field = f"{path}.{name}" if path else name
            if name in known:
                yield from _unknown_fields(value, getattr(converted, name), field)
            else:
                close = difflib.get_close_matches(name, known if path else known + _SHORT_FIELDS, 1)
                advice = f"; did you mean {close[0]!r}?" if close else ""
                yield f"the unknown field {field!r} is ignored{advice}"
