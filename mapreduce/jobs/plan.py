"""The plan of a job: its steps as a graph, in which each step names what it reads."""

from collections.abc import Callable

import msgspec

from mapreduce.data.inputs import InputSpec
from mapreduce.jobs.specs import INTERMEDIATE_FORMAT, JobSpec


class Plan(msgspec.Struct, frozen=True):
    """Steps count from 0. A step reads only files and earlier steps. The last step writes the
    job's output, and each other step is read by a later one."""

    spec: JobSpec

    def needs(self, step: int) -> tuple[int, ...]:
        """The steps whose outputs `step` reads, each once."""
        return (step - 1,) if step else ()

    def inputs(self, step: int, folder_of: Callable[[int], str]) -> tuple[InputSpec, ...]:
        """All that `step` reads. `folder_of` returns the folder with the output of a step."""
        read = (InputSpec(folder_of(need), self.output_format(need)) for need in self.needs(step))
        return tuple(read) or self.spec.inputs

    def input_steps(self, step: int) -> tuple[int | None, ...]:
        """For each of `inputs(step)` the step that writes it; None for the user's files."""
        return self.needs(step) or (None,) * len(self.spec.inputs)

    def output_format(self, step: int) -> str:
        """The format of the files that `step` writes."""
        return self.spec.output_format if step == len(self.spec.steps) - 1 else INTERMEDIATE_FORMAT
