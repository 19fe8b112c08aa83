"""Starts Spark with the settings of a job, or uses the `SparkContext` that the program has."""

import contextlib
import hashlib
import importlib.util
import math
import os
import re
import shlex
import shutil
import signal
import sys
import threading
import warnings
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

import mapreduce.runners.spark.masters as masters
from dynamo.system.resources import usable_cpus
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError
from mapreduce.executor.thread_counts import thread_counts

if TYPE_CHECKING:
    from pyspark import RDD, SparkConf, SparkContext

Settings = Mapping[str, str]
T = TypeVar("T")

_context_lock = threading.RLock()
_environment_lock = threading.Lock()

_ONLY_OURS = {
    "skip_bad_records": "catch the errors of bad records in the mapper",
    "time_limit_s": "Spark has no limit for the time of a task",
    "memory_limit_bytes": "set spark.executor.pyspark.memory",
    "max_running": "set spark.cores.max",
    "priority": "use a pool of Spark's fair scheduler",
    "slow_start": "Spark starts reduce tasks when all map tasks are done",
}
"""The job options that Spark does not support, each with advice for the error message."""
_ONLY_OURS_OF_STEPS = {
    "memory": "Spark gives memory to executors, not to tasks: set spark.executor.pyspark.memory",
    "gpus": "run the job with the runner local or cluster",
}
_LOGGING = f"-Dlog4j2.configurationFile={Path(__file__).with_name('log4j2.properties')}"
_QUICK_COMPILER = "-XX:TieredStopAtLevel=1"
"""Turns off Java's optimizing compiler, which costs more than it saves as tasks run in Python."""
_MAX_RECORD_BYTES = 2_000_000_000
"""PySpark can't send a record of 2 GiB."""
_OWN_PROCESSES = "MAPREDUCE_SPARK_TASKS"
DEFAULTS = JobSpec(name="", inputs=(), output="")
_LOCAL = re.compile(r"local(\[([^],]+)(, *(\d+))?\])?")
"""Matches Spark's local master URLs: local, local[4], local[*] and local[4,3] (3 attempts)."""


def check(spec: JobSpec) -> None:
    """Raise `JobError` if the job asks for something that Spark can't do."""
    for field, remedy in _ONLY_OURS.items():
        value = getattr(spec, field)
        is_met = field == "slow_start" and value == 1
        if value != getattr(DEFAULTS, field) and not is_met:
            raise JobError(f"the runner spark does not support {field}: leave it out; {remedy}")
    for field, remedy in _ONLY_OURS_OF_STEPS.items():
        if any(getattr(step, field) for step in spec.steps):
            raise JobError(f"the runner spark does not support {field}: leave it out; {remedy}")


@contextlib.contextmanager
def taking_turns() -> Iterator[None]:
    """Let only one job at a time run the block, unless the program has its own `SparkContext`.

    A process can have only one context, and a job that starts a context also stops it.
    """
    _check_installed()
    with _context_lock:
        if not _has_context():
            yield
            return
    yield


def _has_context() -> bool:
    import pyspark

    # The client-only package for Spark Connect has no `SparkContext`.
    return bool(getattr(getattr(pyspark, "SparkContext", None), "_active_spark_context", None))


@contextlib.contextmanager
def opened(spec: JobSpec, master: str | None, settings: Settings) -> "Iterator[SparkContext]":
    """Yield the program's `SparkContext`, or a new context that is stopped after the block.

    `master` is a URL as for spark-submit; by default that of Spark's own configuration, else all
    cores of this machine. Raises `JobError` if the context contradicts the job.
    """
    _check_installed()
    _check_not_connect(master, settings)
    from pyspark import SparkContext

    if running := SparkContext._active_spark_context:
        if master or settings:
            raise JobError(
                "this program has a SparkContext already: set the master and other settings there"
            )
        check_agrees(spec, running.getConf())
        yield running
        return
    with _interrupts_kept(), warnings.catch_warnings():
        warnings.simplefilter("ignore", FutureWarning)  # PySpark's, about the version of pandas
        context = _started(spec, master, settings)
    try:
        check_agrees(spec, context.getConf())
        yield context
    finally:
        _stop(context)


def _check_installed() -> None:
    if importlib.util.find_spec("pyspark") is None:
        raise JobError("the runner spark needs PySpark: pip install 'pyspark>=4.0,<4.4'")


def _check_not_connect(master: str | None, settings: Settings) -> None:
    import pyspark

    url = master or settings.get("spark.master", "")
    signs = {
        f"the master is {url.partition(';')[0]}": url.startswith("sc://"),  # a token may follow
        "spark.remote is set": "spark.remote" in settings,
        "SPARK_REMOTE is set": "SPARK_REMOTE" in os.environ,
        "this program uses it": "SPARK_CONNECT_MODE_ENABLED" in os.environ,
        "only its client is installed": not hasattr(pyspark, "SparkContext"),
    }
    if not _has_context() and (clues := [sign for sign, holds in signs.items() if holds]):
        raise JobError(
            f"the runner spark does not support Spark Connect ({clues[0]}), which has no RDDs: use "
            "a master such as spark://host:7077 or yarn, or start the program with spark-submit"
        )


def in_own_processes(rdd: "RDD[T]", spec: JobSpec) -> "RDD[T]":
    """Make a new RDD run in Python processes that the program's own RDDs don't use.

    The program's RDDs must not see a job's modules. Spark reuses a process only for tasks with
    the same environment variables, so setting a variable separates them. It also keeps the
    job's variables and libraries from other jobs.
    """
    spark = rdd.context
    threads = _whole_cpus(spark.getConf().get("spark.task.cpus"))
    libraries = hashlib.sha256(spec.requirements.encode()).hexdigest()
    with _environment_lock:
        before = dict(spark.environment)
        try:
            spark.environment.update(spec.env, **thread_counts(threads, {**before, **spec.env}))
            spark.environment[_OWN_PROCESSES] = libraries
            _ = rdd._jrdd  # creates the Java RDD, which copies the context's variables
        finally:
            spark.environment.clear()
            spark.environment.update(before)
    return rdd


@contextlib.contextmanager
def _java_options() -> Iterator[None]:
    """Set options for a JVM that starts in the block, unless the user has configured Spark."""
    if os.environ.keys() & {"SPARK_HOME", "SPARK_CONF_DIR", "SPARK_SUBMIT_OPTS"}:
        yield
        return
    os.environ["SPARK_SUBMIT_OPTS"] = shlex.join([_LOGGING, _QUICK_COMPILER])
    try:
        yield
    finally:
        del os.environ["SPARK_SUBMIT_OPTS"]


def setting(name: str) -> str:
    """Return a setting of the program's session or context, or else of Spark's configuration."""
    _check_installed()
    _check_not_connect(None, {})
    from pyspark import SparkConf, SparkContext
    from pyspark.sql import SparkSession

    with _context_lock:
        if running := SparkContext._active_spark_context:
            session = SparkSession._instantiatedSession
            is_current = session is not None and session.sparkContext is running
            conf: Any = session.conf if session and is_current else running.getConf()
        else:
            _start_java(SparkConf(loadDefaults=False))
            conf = SparkConf()
        return str(conf.get(name, ""))


def _start_java(requested: "SparkConf") -> None:
    """Start the JVM, which reads Spark's own configuration, unless it is running."""
    from pyspark import SparkContext
    from pyspark.errors import PySparkRuntimeError

    # Workers need this package, which the first python3 on the PATH may not have.
    os.environ.setdefault("PYSPARK_PYTHON", sys.executable)
    try:
        with _java_options():
            SparkContext._ensure_initialized(conf=requested)
    except PySparkRuntimeError as error:
        raise JobError(_no_java()) from error


def _started(spec: JobSpec, master: str | None, settings: Settings) -> "SparkContext":
    from pyspark import SparkConf

    requested = SparkConf().setAppName(spec.name).setAll(list(settings.items()))
    if master:
        requested.setMaster(master)
    _start_java(requested)
    conf = SparkConf().setAll(requested.getAll())
    local = _LOCAL.fullmatch(conf.get("spark.master", ""))
    for name, value in _defaults(spec, is_local=bool(local)).items():
        conf.setIfMissing(name, value)
    if "spark.ui.showConsoleProgress" not in settings:
        conf.set("spark.ui.showConsoleProgress", "false")  # the job has its own bars
    if local and not local[4]:  # Without an attempt count in the URL, Spark never retries.
        conf.setMaster(f"local[{local[2] or 1},{conf.get('spark.task.maxFailures')}]")
    _check_cores(conf)
    return masters.connected(conf)


def _stop(context: "SparkContext") -> None:
    """Stop Spark without waiting for its accumulator server, which takes up to a second."""
    server = vars(context).pop("_accumulatorServer", None)
    context.stop()
    if server is not None:
        threading.Thread(target=server.shutdown, daemon=True).start()


def _defaults(spec: JobSpec, *, is_local: bool) -> dict[str, str]:
    """Return the settings that apply unless the user or Spark's configuration overrides them."""
    # Backups would repeat paid calls, and Spark runs them only on another host.
    has_backups = spec.backups is True and not is_local
    defaults = {
        "spark.task.maxFailures": str(spec.max_attempts),
        "spark.speculation": str(has_backups).lower(),
        "spark.task.cpus": str(_cpus(spec)),
        "spark.shuffle.compress": "false",  # blocks are compressed already
        "spark.python.daemon.module": "mapreduce.runners.spark.daemon",
        "spark.executor.defaultJavaOptions": _QUICK_COMPILER,
    }
    if is_local:
        # A local run must listen only on the loopback interface.
        defaults |= {"spark.ui.enabled": "false", "spark.driver.bindAddress": "127.0.0.1",
                     "spark.driver.host": "127.0.0.1"}  # fmt: skip
    return defaults


def _cpus(spec: JobSpec) -> int:
    """Return the largest CPU request of any step, because Spark has one setting for all tasks."""
    return max(1, *(step.cpus for step in spec.steps))


def _whole_cpus(setting: str | None) -> int:
    """Return the value of spark.task.cpus, rounded up because Spark 4.3 allows fractions."""
    return math.ceil(float(setting or 1))


def is_on_one_machine(spark: "SparkContext") -> bool:
    return bool(_LOCAL.fullmatch(spark.master))


def _check_cores(conf: "SparkConf") -> None:
    """Raise `JobError` if a task needs more CPUs than an executor has."""
    local = _LOCAL.fullmatch(conf.get("spark.master") or "")
    cores = (local[2] or "1") if local else conf.get("spark.executor.cores") or ""
    cores = str(usable_cpus()) if cores == "*" else cores
    cpus = conf.get("spark.task.cpus") or ""
    if cores.isdigit() and cpus.isdigit() and int(cpus) > int(cores):
        raise JobError(
            f"each task asks for {cpus} CPUs, but Spark's executors have {cores}: ask for less, or "
            f"set {'the master local[N]' if local else 'spark.executor.cores'}"
        )


class ResultLimits(NamedTuple):
    """How many bytes a job's tasks may return to the driver, together and each."""

    job_bytes: int
    task_bytes: int


def result_limits(spark: "SparkContext") -> ResultLimits:
    """Return Spark's limit on results, or lower limits if Java has too little memory for that.

    Spark hangs if the driver runs out of memory, which its default limit does not prevent. The
    driver keeps all results, and Java copies a task's result several times on the way.
    """
    context = spark._jsc.sc()
    configured = context.conf().getSizeAsBytes("spark.driver.maxResultSize", "1g")
    driver_bytes = spark._jvm.java.lang.Runtime.getRuntime().maxMemory()
    job_bytes = min(configured or driver_bytes, driver_bytes // 2)
    heap_bytes = min(driver_bytes, context.executorMemory() << 20)
    return ResultLimits(job_bytes, min(job_bytes, heap_bytes // 8, _MAX_RECORD_BYTES))


def speculates(conf: "SparkConf") -> bool:
    """Return whether Spark starts backup attempts of slow tasks."""
    return (conf.get("spark.speculation") or "").strip().lower() == "true"


def check_agrees(spec: JobSpec, conf: "SparkConf") -> None:
    """Raise `JobError` if Spark's configuration contradicts the job's options."""
    is_local = _LOCAL.fullmatch(conf.get("spark.master") or "")
    failures = conf.get("spark.task.maxFailures", "4")
    attempts = is_local[4] or "1" if is_local else failures
    if spec.max_attempts not in (DEFAULTS.max_attempts, int(attempts or 4)):
        remedy = f"local[N,{spec.max_attempts}]" if is_local else "spark.task.maxFailures"
        raise JobError(
            f"the job has max_attempts={spec.max_attempts}, but Spark is set to {attempts}: set "
            f"{remedy}, or leave max_attempts out"
        )
    if speculates(conf):
        if spec.backups is False:
            raise JobError("the job has backups=False, but spark.speculation is true: turn it off")
        if not all(map(spec.has_backups, spec.steps)):
            raise JobError(
                "the job has an async mapper, and spark.speculation is true, which would repeat "
                "some of its calls: turn it off, or allow that with backups=True"
            )
    if (cpus := _whole_cpus(conf.get("spark.task.cpus"))) < _cpus(spec):
        raise JobError(
            f"a step asks for cpus={_cpus(spec)}, but spark.task.cpus is {cpus}: raise that, or "
            "leave cpus out"
        )


def _no_java() -> str:
    java = os.environ.get("JAVA_HOME") or shutil.which("java")
    cause = f"the Java in {java} did not start it" if java else "there is none on this machine"
    return (
        f"Spark needs Java 17 or newer, and {cause}: install it, for example with `apt-get install "
        "default-jre-headless`, or set JAVA_HOME"
    )


@contextlib.contextmanager
def _interrupts_kept() -> Iterator[None]:
    """Restore the SIGINT handler after the block, because a new `SparkContext` replaces it."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    handler = signal.getsignal(signal.SIGINT)
    try:
        yield
    finally:
        signal.signal(signal.SIGINT, handler)
