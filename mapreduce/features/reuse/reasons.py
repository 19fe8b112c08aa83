"""Explanations of why tasks run again, found by comparing a run with the previous run."""

from collections.abc import Iterable

from mapreduce.engine.usercode.fingerprints.prints import CodePrint
from mapreduce.features.reuse.fingerprints import Recipe
from mapreduce.features.reuse.wording import FIRST_RUN

SHOWN = 3


def explain(
    new: Recipe, old: Recipe | None, had_older_code: bool, of_reads: Iterable[str] = ()
) -> str:
    """Explain why some of a subjob's tasks were not found in the cache.

    `old` and `had_older_code` describe the job's previous run. `of_reads` lists the changed
    reads for which cache entries were rejected.
    """
    changes = dict.fromkeys([*(_changes(new, old) if old else []), *of_reads])
    if reasons := _never(new) or list(changes):
        more = f", and {len(reasons) - SHOWN:,} more" if len(reasons) > SHOWN else ""
        return ", ".join(reasons[:SHOWN]) + more
    if old is None:
        return FIRST_RUN
    if had_older_code:
        return "the last run kept results of older code despite changes"
    if new.needs != old.needs or not all(new.needs):
        return "its input comes from a step that has changed"
    return "the last run did not finish them, or the cache no longer has them"


def _never(recipe: Recipe) -> list[str]:
    unknown = (name for name, version in recipe.files.items() if not version)
    return [
        *dict.fromkeys(code.never for code in recipe.all_code if code.never),
        *(f"a change of {name} would not be noticed" for name in unknown),
    ]


def _changes(new: Recipe, old: Recipe) -> list[str]:
    pairs = [
        *((code, old.code.maps.get(mapper, CodePrint())) for mapper, code in new.code.maps.items()),
        (new.code.reduce, old.code.reduce),
        (new.of_maps, old.of_maps),
        (new.of_reduces, old.of_reduces),
        (CodePrint(new.files), CodePrint(old.files)),
    ]
    changes = [change for own, other in pairs for change in own.changes(other)]
    if new.files.keys() != old.files.keys() and any(
        code.sees_task for code in new.code.maps.values()
    ):
        changes.append("later tasks have new numbers, which code with the word `task` may read")
    # Uploading changed files also changes the list of inputs. Naming the files is more useful,
    # so the list is reported only if nothing else has changed.
    return list(dict.fromkeys(changes)) or new.of_splits.changes(old.of_splits)
