"""Live display, on stderr, of what a job's tasks print."""

import sys
from collections import Counter

from mapreduce.engine.usercode.current import FIRST_REJECT
from mapreduce.features.outcomes import RELOADS
from mapreduce.terminal import safe_text

TASK_LINES = 100
JOB_LINES = 1_000
"""At most this many lines of one task, and of the whole job, are shown."""
LINE_CHARACTERS = 500
"""The length at which a printed line is truncated."""


class Printed:
    """A printer for the output of a job's tasks, which prefixes each line with its task.

    `steps` is the number of steps in the job. `rest` is a message that tells the user where to
    find the output that exceeds the line limits.
    """

    def __init__(self, steps: int, rest: str) -> None:
        self._steps = steps
        self._rest = rest
        self._known: dict[tuple[str, str], str] = {}
        """The output that needs no showing, by (step, attempt)."""
        self._latest: dict[str, str] = {}
        """For each task, the output of the attempt that was shown last."""
        self._lines: Counter[str] = Counter()
        """The number of lines shown for each task. The key "" holds the total."""
        self._first_to_tell: dict[str, str] = {}
        """The only task whose lines are shown about reloads, or about an operation's rejects."""

    @property
    def is_full(self) -> bool:
        """True if no more output will be shown."""
        return self._lines[""] > JOB_LINES

    def show(self, step: str, attempt: str, output: str, *, has_ended: bool) -> None:
        """Show the new lines of an attempt, such as "map-00003.1" of step "2".

        `output` is everything that the attempt has printed, or the tail of it. If a retry of the
        task prints the same lines, they are not shown again.
        """
        task = attempt.partition(".")[0]
        if self._steps > 1:
            task = f"{step.partition('.')[0]}/{task}"
        if self.is_full or self._lines[task] > TASK_LINES:
            return
        if not has_ended:
            output = output[: output.rfind("\n") + 1]
        before = self._known.get((step, attempt), self._latest.get(task, ""))
        if not before.startswith(output):
            self._known[step, attempt] = self._latest[task] = output
            self._show_lines(task, news(before, output).removesuffix("\n").split("\n"))
        elif output:
            self._known[step, attempt] = before

    def _show_lines(self, task: str, lines: list[str]) -> None:
        for line in lines:
            if line.startswith((FIRST_REJECT, RELOADS)):
                subject = line.partition(": ")[0]
                if self._first_to_tell.setdefault(subject, task) != task:
                    continue
            self._lines.update(("", task))
            if self.is_full:
                _write(f"the tasks have printed more than {JOB_LINES:,} lines; {self._rest}")
                return
            if self._lines[task] > TASK_LINES:
                _write(f"{task} has printed more than {TASK_LINES} lines; {self._rest}")
                return
            _write(f"{task}: {_visible(line)}")


def news(before: str, now: str) -> str:
    """Return the text that was appended to a log between the snapshots `before` and `now`.

    A long log is truncated at its beginning, so `now` need not start with `before`.

    Examples:
        >>> news("one\\ntwo\\n", "one\\ntwo\\nthree\\n"), news("one\\ntwo\\n", "two\\nthree\\n")
        ('three\\n', 'three\\n')
        >>> news("\\n", "one\\n")
        'one\\n'
    """
    if now.startswith(before):
        return now[len(before) :]
    last_line = before.rstrip("\n").rpartition("\n")[2]
    if not last_line:
        return now
    _, overlap, new = now.partition(last_line)
    return new.lstrip("\n") if overlap else now


def _visible(line: str) -> str:
    """Return the part of a line after its last carriage return, truncated if it is long.

    Progress bars redraw their line after each carriage return, so only that part is visible.

    Examples:
        >>> _visible("10 %\\r20 %\\r"), len(_visible(1000 * "x"))
        ('20 %', 503)
    """
    line = line.rstrip("\r").rpartition("\r")[2]
    return line if len(line) <= LINE_CHARACTERS else f"{line[:LINE_CHARACTERS]}..."


def _write(line: str) -> None:
    # Don't cache `sys.stderr`: progress bars replace it with a stream that writes above them.
    print(safe_text(line), file=sys.stderr)
