"""The plan of a job: its steps as a graph, in which each step names what it reads."""

from collections.abc import Callable

import msgspec

from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import INTERMEDIATE_FORMAT, JobSpec, Read
from mapreduce.errors import JobError


class ExecutionPlan(msgspec.Struct, frozen=True):
    """A job's steps, viewed as a dependency graph.

    Steps are numbered from 0. A step reads only files and earlier steps. The last step
    writes the job's output, and every other step is read by a later step.

    >>> from mapreduce.engine.plan.specs import StepSpec
    >>> join = StepSpec(reads=(Read(step=1), Read(step=0), Read(input=0)))
    >>> steps = StepSpec(), StepSpec(), join
    >>> spec = JobSpec(name="join", inputs=(InputSpec("/in"),), output="/out", steps=steps)
    >>> plan = ExecutionPlan(spec)
    >>> [plan.needs(step) for step in range(3)]
    [(), (0,), (1, 0)]
    >>> [source.path for source in plan.inputs(2, "/work/{}".format)]
    ['/work/1', '/work/0', '/in']
    """

    spec: JobSpec

    def needs(self, step: int) -> tuple[int, ...]:
        """Return the distinct steps whose output `step` reads or receives by broadcast."""
        read = (writer for writer in self.input_steps(step) if writer is not None)
        return tuple(dict.fromkeys((*read, *self.spec.steps[step].broadcast)))

    def inputs(self, step: int, folder_of: Callable[[int], str]) -> tuple[InputSpec, ...]:
        """Return all inputs of `step`. `folder_of` maps a step to its output folder."""
        return tuple(
            self._input(read)
            if read.step is None
            else InputSpec(folder_of(read.step), INTERMEDIATE_FORMAT, read.mapper)
            for read in self._reads(step)
        )

    def input_steps(self, step: int) -> tuple[int | None, ...]:
        """Return the step that writes each input of `step`, or None for the user's files."""
        return tuple(read.step for read in self._reads(step))

    def files(self, step: int) -> list[InputSpec]:
        """Return the inputs of `step` that are the user's files, not outputs of steps."""
        return [self._input(read) for read in self._reads(step) if read.step is None]

    def output_format(self, step: int) -> str:
        """Return the format of the files that `step` writes."""
        return self.spec.output_format if step == len(self.spec.steps) - 1 else INTERMEDIATE_FORMAT

    def check(self) -> None:
        """Raise `JobError` if a step has an invalid input, or if its output is never used."""
        steps = range(len(self.spec.steps))
        for step in steps:
            for read in self._reads(step):
                self._check_read(step, read)
            for sent in self.spec.steps[step].broadcast:
                if not 0 <= sent < step:
                    raise JobError(
                        f"{self._label(step)} has step {sent + 1} in `broadcast`, which is not one "
                        "of the steps before it"
                    )
        needed = {need for step in steps for need in self.needs(step)}
        if unused := [step for step in steps[:-1] if step not in needed]:
            raise JobError(
                f"no step reads {self._label(unused[0])}, and only the last step writes the job's "
                "output: add it to the inputs of a later step, or leave it out"
            )

    def _check_read(self, step: int, read: Read) -> None:
        if read.step is None and not 0 <= read.input < len(self.spec.inputs):
            raise JobError(
                f"{self._label(step)} reads the input with the index {read.input}, but the job "
                f"has {len(self.spec.inputs)} inputs"
            )
        if read.step is not None and not 0 <= read.step < step:
            raise JobError(
                f"{self._label(step)} reads the step with the index {read.step}, which is not one "
                "of the steps before it"
            )
        if read.step is None and read.mapper:
            raise JobError(f"{self._label(step)} reads files, which have their mapper in `inputs`")
        if read.step is not None and self._reads(step).count(read) > 1:
            raise JobError(
                f"{self._label(step)} reads {self._label(read.step)} twice with the same mapper: "
                "name it once, or give each Input its own mapper"
            )

    def _input(self, read: Read) -> InputSpec:
        source = self.spec.inputs[read.input]
        if (version := plan_version.of(self.spec.code.pipeline)) >= 6:
            return source
        return msgspec.structs.replace(source, has_old_rules=version < 5, predates_version_6=True)

    def _reads(self, step: int) -> tuple[Read, ...]:
        if (reads := self.spec.steps[step].reads) is not None:
            return reads
        if step:
            return (Read(step=step - 1),)
        return tuple(Read(input=index) for index in range(len(self.spec.inputs)))

    def _label(self, step: int) -> str:
        return self.spec.steps[step].label(step)
