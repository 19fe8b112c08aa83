"""Source code for tasks that try to survive being killed."""

from tests.mapreduce.bench import Bench

IGNORE = "for number in set(signal.Signals) - {signal.SIGKILL, signal.SIGSTOP}:\n"
IGNORE += "    signal.signal(number, signal.SIG_IGN)\n"


def forks_from_daemon_to_daemon(bench: Bench) -> str:
    """Return task code in which each process forks a successor in a new session and exits."""
    path = bench.folder / "pid"
    return f"""
import fcntl
lock = open({str(bench.folder / "lock")!r}, 'w')
fcntl.flock(lock, fcntl.LOCK_EX)
def run(count):
    while os.fork():
        os._exit(0)
    os.setsid()
    if count == 50:
        open({str(path)!r}, 'w').write(str(os.getpid()) + '\\n')
    time.sleep(0.001)
    if count < 200:
        run(count + 1)
    time.sleep(600)
if os.fork() == 0:
    run(0)
time.sleep(600)
"""
