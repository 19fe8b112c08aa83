"""Runs another user's action at an exact point of the code under test."""

from collections.abc import Callable
from typing import Any

import pytest


def after_first_call(
    monkeypatch: pytest.MonkeyPatch, owner: object, name: str, action: Callable[[], object]
) -> None:
    """Call `action` once, just before the next call of the function `owner.name` returns."""
    function = getattr(owner, name)

    def call(*args: Any, **options: Any) -> Any:
        setattr(owner, name, function)
        result = function(*args, **options)
        action()
        return result

    monkeypatch.setattr(owner, name, call)
