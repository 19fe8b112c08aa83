from collections.abc import Callable
from typing import Any

from mapreduce.values.layouts import Layout

source_checksum: int

class Copier:
    def __init__(
        self,
        immutable: set[type],
        layout_of: Callable[[type], Layout],
        by_pickle: Callable[[Any], Any],
    ) -> None: ...
    def snapshot(self, value: Any) -> Any: ...
