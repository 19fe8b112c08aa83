"""The names of configuration properties before Hadoop 2, which programs still use.

Hadoop's `ConfigUtil` lists them as deprecated. The properties of Hadoop's servers are omitted.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from mapreduce.engine.usercode.executables import environment

OLDER_NAMES: Mapping[str, str] = {
    **environment.OLDER_NAMES,
    "fs.default.name": "fs.defaultFS",
    "io.sort.factor": "mapreduce.task.io.sort.factor",
    "io.sort.mb": "mapreduce.task.io.sort.mb",
    "job.end.notification.url": "mapreduce.job.end-notification.url",
    "key.value.separator.in.input.line": (
        "mapreduce.input.keyvaluelinerecordreader.key.value.separator"
    ),
    "mapred.cache.archives": "mapreduce.job.cache.archives",
    "mapred.cache.files": "mapreduce.job.cache.files",
    "mapred.compress.map.output": "mapreduce.map.output.compress",
    "mapred.input.dir": "mapreduce.input.fileinputformat.inputdir",
    "mapred.input.dir.formats": "mapreduce.input.multipleinputs.dir.formats",
    "mapred.input.dir.mappers": "mapreduce.input.multipleinputs.dir.mappers",
    "mapred.input.dir.recursive": "mapreduce.input.fileinputformat.input.dir.recursive",
    "mapred.input.pathFilter.class": "mapreduce.input.pathFilter.class",
    "mapred.job.classpath.archives": "mapreduce.job.classpath.archives",
    "mapred.job.classpath.files": "mapreduce.job.classpath.files",
    "mapred.job.priority": "mapreduce.job.priority",
    "mapred.job.queue.name": "mapreduce.job.queuename",
    "mapred.job.tracker": "mapreduce.jobtracker.address",
    "mapred.line.input.format.linespermap": "mapreduce.input.lineinputformat.linespermap",
    "mapred.linerecordreader.maxlength": "mapreduce.input.linerecordreader.line.maxlength",
    "mapred.map.child.env": "mapreduce.map.env",
    "mapred.map.max.attempts": "mapreduce.map.maxattempts",
    "mapred.map.task.debug.script": "mapreduce.map.debug.script",
    "mapred.map.tasks": "mapreduce.job.maps",
    "mapred.map.tasks.speculative.execution": "mapreduce.map.speculative",
    "mapred.mapoutput.key.class": "mapreduce.map.output.key.class",
    "mapred.mapoutput.value.class": "mapreduce.map.output.value.class",
    "mapred.max.map.failures.percent": "mapreduce.map.failures.maxpercent",
    "mapred.max.reduce.failures.percent": "mapreduce.reduce.failures.maxpercent",
    "mapred.max.split.size": "mapreduce.input.fileinputformat.split.maxsize",
    "mapred.min.split.size": "mapreduce.input.fileinputformat.split.minsize",
    "mapred.output.compress": "mapreduce.output.fileoutputformat.compress",
    "mapred.output.compression.codec": "mapreduce.output.fileoutputformat.compress.codec",
    "mapred.output.compression.type": "mapreduce.output.fileoutputformat.compress.type",
    "mapred.output.dir": "mapreduce.output.fileoutputformat.outputdir",
    "mapred.output.key.class": "mapreduce.job.output.key.class",
    "mapred.output.key.comparator.class": "mapreduce.job.output.key.comparator.class",
    "mapred.output.value.class": "mapreduce.job.output.value.class",
    "mapred.output.value.groupfn.class": "mapreduce.job.output.group.comparator.class",
    "mapred.reduce.child.env": "mapreduce.reduce.env",
    "mapred.reduce.max.attempts": "mapreduce.reduce.maxattempts",
    "mapred.reduce.slowstart.completed.maps": "mapreduce.job.reduce.slowstart.completedmaps",
    "mapred.reduce.task.debug.script": "mapreduce.reduce.debug.script",
    "mapred.reduce.tasks.speculative.execution": "mapreduce.reduce.speculative",
    "mapred.skip.map.max.skip.records": "mapreduce.map.skip.maxrecords",
    "mapred.skip.reduce.max.skip.groups": "mapreduce.reduce.skip.maxgroups",
    "mapred.task.timeout": "mapreduce.task.timeout",
    "mapred.text.key.comparator.options": "mapreduce.partition.keycomparator.options",
    "mapred.text.key.partitioner.options": "mapreduce.partition.keypartitioner.options",
    "mapred.textoutputformat.separator": "mapreduce.output.textoutputformat.separator",
    "mapreduce.combine.class": "mapreduce.job.combine.class",
    "mapreduce.inputformat.class": "mapreduce.job.inputformat.class",
    "mapreduce.map.class": "mapreduce.job.map.class",
    "mapreduce.outputformat.class": "mapreduce.job.outputformat.class",
    "mapreduce.partitioner.class": "mapreduce.job.partitioner.class",
    "mapreduce.reduce.class": "mapreduce.job.reduce.class",
}


def _same_names() -> Mapping[str, Sequence[str]]:
    by_newer = defaultdict(list)
    for older, newer in OLDER_NAMES.items():
        by_newer[newer].append(older)
    return {name: (newer, *older) for newer, older in by_newer.items() for name in (newer, *older)}


SAME_NAMES = _same_names()
"""Maps each name of a renamed property to all names of that property, the current name first."""
