"""Decides whether two schemas (see `schemas`) can share a protocol number.

Classes are paired by where they are used. Their names are not on the network, so a class may be
renamed or moved, unless its tag changes with it.
"""

import re

WORD = re.compile(r"'[^']*'|\w+")
"""Matches a word or a whole quoted value, so quoted text is never mistaken for a class name."""


def breaking_changes(old, new):
    """Return one line for each change from `old` to `new` that needs a new protocol number."""
    return list(_Comparison(old, new).of_entries())


class _Comparison:
    def __init__(self, old, new):
        self._old, self._new = old, new
        self._compared = set()

    def of_entries(self):
        old, new = self._old["entries"], self._new["entries"]
        yield from (f"{label} was removed" for label in old if label not in new)
        yield from (f"{label} is new" for label in new if label not in old)
        for label in filter(new.__contains__, old):
            yield from self._of_texts(label, old[label], new[label])

    def _of_texts(self, place, old, new):
        old_shape, old_classes = _split(old, self._old["types"])
        new_shape, new_classes = _split(new, self._new["types"])
        if old_shape != new_shape:
            yield f"{place} was `{old}`, and is now `{new}`"
            return
        for pair in zip(old_classes, new_classes):
            if pair not in self._compared:
                self._compared.add(pair)
                yield from self._of_classes(*pair)

    def _of_classes(self, old_name, name):
        old, new = self._old["types"][old_name], self._new["types"][name]
        for what in "form", "tag":
            if old.get(what) != new.get(what):
                yield f"the {what} of {name} was {old.get(what)!r}, and is now {new.get(what)!r}"
        before, now = (dict(line.split(": ", 1) for line in one["fields"]) for one in (old, new))
        kept = [field for field in before if field in now]
        yield from (f"{name}.{field} was removed" for field in before if field not in now)
        if kept != [field for field in now if field in before]:
            yield f"the fields of {name} have another order"
        for field in kept:
            yield from self._of_texts(f"{name}.{field}", before[field], now[field])
        for place, field in enumerate(now):
            if field in before:
                continue
            if " = " not in now[field]:
                yield f"{name}.{field} is new, and has no default"
            elif old["form"].startswith("fixed"):
                yield f"{name}.{field} is new, but {name} can't get further fields"
            elif old["form"] == "array" and place < len(kept):
                yield f"{name}.{field} is new, but not at the end of the array"


def _split(text, types):
    """Return `text` with its class names replaced by "*", and the list of those names."""
    shape = WORD.sub(lambda word: "*" if word[0] in types else word[0], text)
    return shape, [word for word in WORD.findall(text) if word in types]
