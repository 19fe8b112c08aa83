"""The JSON worker as a state machine: `Worker.handle(event) -> list[Action]`.

The worker runs tasks one at a time, in the order of their arrival, and reports each as finished
once. A report contains the worker's own pid, even if the task named another. Heartbeats begin with
the first `register_ack`. When the master exits, the worker registers again and drops its tasks,
because they would write into the folders of the next master's jobs.
"""

from collections import deque

from mapreduce.jsonwire import actions, messages
from mapreduce.jsonwire.messages import FINISHED

HOST = "127.0.0.1"
FOREVER_S = float("inf")


class Worker:
    """The state machine of a JSON worker that listens on the local `port`.

    Reports of finished tasks are retried for `timeout_s`.

    >>> worker = Worker(pid=7, port=6001, master_port=6000, timeout_s=12.0)
    >>> [register] = worker.begin()
    >>> register.port, register.message
    (6000, Register(worker_host='localhost', worker_port=6001, worker_pid=7))
    >>> worker.handle(messages.RegisterAck(worker_host="localhost", worker_port=6001, worker_pid=7))
    [BeginHeartbeats()]
    >>> worker.handle(messages.Shutdown())
    [Stop(flush_s=0.0)]
    """

    def __init__(self, pid: int, port: int, master_port: int, timeout_s: float) -> None:
        self.pid = pid
        self.port = port
        self.master_port = master_port
        self.timeout_s = timeout_s
        self._tasks: deque[messages.Task] = deque()
        """The queue of unfinished tasks, of which the first is running."""
        self._is_registered = False

    def begin(self) -> list[actions.Action]:
        """Return the action that registers this worker, retrying until a master listens."""
        # Other implementations of the master, and their tests, accept only the host "localhost".
        register = messages.Register("localhost", worker_port=self.port, worker_pid=self.pid)
        return [actions.Send(HOST, self.master_port, register, FOREVER_S)]

    def handle(self, event: actions.AnyEvent) -> list[actions.Action]:
        match event:
            case messages.RegisterAck() if self._is_registered:
                return []
            case messages.RegisterAck():
                self._is_registered = True
                return [actions.BeginHeartbeats()]
            case messages.NewWorkerJob() | messages.NewSortJob():
                self._tasks.append(event)
                return [actions.Perform(event)] if len(self._tasks) == 1 else []
            case actions.Performed(task=task):
                return self._performed(task)
            case actions.MasterGone():
                return self._start_over()
            case messages.Shutdown():
                return [actions.Stop()]
            case actions.Undelivered(error=error):
                return [self._report(f"accepts no message: {error}")]
        name = type(event).__name__
        return [actions.Report(f"ignored {name}, which is not a message for a worker")]

    def _report(self, what: str) -> actions.Report:
        return actions.Report(f"the master at port {self.master_port} {what}")

    def _start_over(self) -> list[actions.Action]:
        self._is_registered = False
        self._tasks.clear()
        report = self._report("is gone; waiting for another")
        return [report, actions.Abandon(), actions.Drop(HOST, self.master_port), *self.begin()]

    def _performed(self, done: messages.Task) -> list[actions.Action]:
        if not self._tasks or self._tasks[0] is not done:
            return []  # the task was abandoned when an earlier master exited
        self._tasks.popleft()
        answer = actions.Send(HOST, self.master_port, self._status(done), self.timeout_s)
        following = [actions.Perform(self._tasks[0])] if self._tasks else []
        return [answer, *following]

    def _status(self, done: messages.Task) -> messages.Status:
        if isinstance(done, messages.NewSortJob):
            file = done.output_file
            return messages.Status(output_file=file, status=FINISHED, worker_pid=self.pid)
        return messages.Status(output_files=done.outputs, status=FINISHED, worker_pid=self.pid)
