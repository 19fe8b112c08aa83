"""The commit of a `keys:PREFIX` output, while applications write to the same keys.

The commit chooses one base time T, and stores it before the first put. Frame i of the parts is
written with the time T + (i + 1) * STEP_S, whichever master sends it and however often. Stale keys
are deleted with the time T. The store orders writes by their times, so:

- the last pair of a repeated key wins;
- a repeated or delayed write replaces nothing that an application has written since T.

There is one exception. A value whose time is ahead of the master's clock comes from a writer with a
fast clock, and would outlive the results of every job. The first try of a frame overwrites such a
value with a *raised* time. Retries don't, because by then the value may have replaced the result.

The progress is stored before each frame, so the next leader repeats at most one frame.

With `overwrite=True`, the master needs disk space for a temporary list of all keys in the result,
without their values. It uses this list to tell which keys are stale.
"""

from collections.abc import Sequence

import msgspec

from dynamo.fencing import STEP_S, next_write_time, write_at
from dynamo.store import Store
from mapreduce.data.outputs.key_frames import FrameReader
from mapreduce.data.outputs.parts import Part

PAGE_KEYS = 4096
"""How many keys one step of the search for stale keys lists."""


class Progress(msgspec.Struct):
    """The stored state of a commit."""

    base_time: float = 0.0
    frames: int = 0
    """The number of finished frames."""
    written: int = 0
    kept_newer: int = 0
    """The number of keys that were not written, because they had a newer write."""
    raised_times_us: set[int] = msgspec.field(default_factory=set)
    """The write times that this commit used to overwrite values from writers with fast clocks.

    If a key occurs again, they identify its stored value as this job's, which may be replaced.
    """
    deleted_up_to: str = ""
    """The last key that the search for stale keys has passed."""
    deleted: int = 0


def progress_key(run: str) -> str:
    """Return the key of a run's `Progress`, which is stored before the first key is written."""
    return f"job:{run}.keys:progress"


class _Frame(msgspec.Struct):
    """The frame that is being written."""

    size: int
    unwritten: dict[str, bytes]
    """The items that still have to be sent with the frame's time."""
    to_raise: dict[str, bytes] = msgspec.field(default_factory=dict)
    """The items that still have to be sent with `raised_time`."""
    raised_time: float = 0.0
    kept_newer: int = 0


class KeysCommit:
    """One master's work on the commit of `parts`, as a sequence of short steps.

    With `deletes_stale`, the keys with `prefix` that are not in the parts are deleted at the end.
    """

    def __init__(
        self,
        store: Store,
        prefix: str,
        run: str,
        parts: Sequence[Part],
        *,
        deletes_stale: bool = False,
    ) -> None:
        self.progress = Progress()
        self.is_complete = False
        self.has_doubtful_frame = True
        """True while some keys of an unfinished frame may have reached the store."""
        self._store = store
        self._prefix = prefix
        self._marker_key = f"job:{run}.keys"
        self._progress_key = progress_key(run)
        self._reader = FrameReader(store, parts)
        self._frame: _Frame | None = None
        self._result_keys = None
        if deletes_stale:
            from mapreduce.data.outputs.key_set import KeySet  # few jobs need SQLite

            self._result_keys = KeySet()

    def step(self) -> None:
        """Write or delete one batch of keys. The first step only reads the stored progress.

        After an error of the store, the next call continues with the keys that have failed.
        """
        if not self.progress.base_time:
            self._load()
        elif self._frame:
            self._write_frame(self._frame)
        elif (frame := self._reader.next_frame()) is not None:
            self._begin_frame({self._prefix + key: value for key, value in frame.items()})
        else:
            self.has_doubtful_frame = False
            self._save()
            if not self._delete_stale_page():
                self._store.put(self._marker_key, b"")
                self.is_complete = True

    def _load(self) -> None:
        self.is_complete = bool(self._store.get(self._marker_key).values)
        if stored := self._store.get(self._progress_key).value:
            self.progress = msgspec.msgpack.decode(stored, type=Progress)
        else:
            self.progress = Progress(base_time=next_write_time(self._store))
            self.has_doubtful_frame = False

    def _save(self) -> None:
        self._store.put(self._progress_key, msgspec.msgpack.encode(self.progress))

    def _begin_frame(self, items: dict[str, bytes]) -> None:
        if self._result_keys is not None:
            self._result_keys.add(items)
        if self._reader.frames_read > self.progress.frames:  # else an earlier leader finished it
            self._frame = _Frame(size=len(items), unwritten=items)
            self._write_frame(self._frame)

    def _write_frame(self, frame: _Frame) -> None:
        is_first_try = not self.has_doubtful_frame
        if is_first_try:
            self._save()
        self.has_doubtful_frame = True
        if frame.unwritten:
            self._write_with_frame_time(frame, is_first_try)
        if frame.to_raise:
            self._write_with_raised_time(frame)
        self.progress.frames += 1
        self.progress.written += frame.size - frame.kept_newer
        self.progress.kept_newer += frame.kept_newer
        self._frame = None
        self.has_doubtful_frame = False

    def _write_with_frame_time(self, frame: _Frame, is_first_try: bool) -> None:
        frame_time = self.progress.base_time + (self.progress.frames + 1) * STEP_S
        result = write_at(self._store, frame.unwritten, frame_time)
        # The clock is read after the put, so that a concurrent write is not ahead of it.
        now = next_write_time(self._store) if result.newer_times else 0.0
        for key, newer_time in result.newer_times.items():
            if (is_first_try and newer_time > now) or self._is_raised(newer_time):
                frame.to_raise[key] = frame.unwritten[key]
                frame.raised_time = max(frame.raised_time, newer_time + STEP_S)
            else:
                frame.kept_newer += 1
        frame.unwritten = {key: frame.unwritten[key] for key in result.failed}
        result.raise_failed("put")

    def _write_with_raised_time(self, frame: _Frame) -> None:
        self.progress.raised_times_us.add(round(frame.raised_time * 1e6))
        self._save()
        result = write_at(self._store, frame.to_raise, frame.raised_time)
        frame.kept_newer += len(result.newer_times)
        frame.to_raise = {key: frame.to_raise[key] for key in result.failed}
        result.raise_failed("put")

    def _is_raised(self, reported_time: float) -> bool:
        # The store reports a time up to a microsecond too late: see `contexts.clock_count`.
        time_us = round(reported_time * 1e6)
        return not self.progress.raised_times_us.isdisjoint((time_us - 1, time_us))

    def _delete_stale_page(self) -> bool:
        """Delete the stale keys of the next page. Return False if no page is left."""
        if self._result_keys is None:
            return False
        after = self.progress.deleted_up_to
        page = list(self._store.list(self._prefix, after=after, limit=PAGE_KEYS))
        if not page:
            return False
        stale = dict.fromkeys(key for key in page if key not in self._result_keys)
        result = write_at(self._store, stale, self.progress.base_time)
        self.progress.deleted += len(stale) - len(result.newer_times) - len(result.failed)
        result.raise_failed("delete")
        self.progress.deleted_up_to = page[-1]
        return True
