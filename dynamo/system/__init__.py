"""Helpers for processes and the operating system, which the store and MapReduce both use.

shutdown    ends a command cleanly on Ctrl-C, SIGTERM or SIGHUP
interrupts  detects Ctrl-C, and shortens its traceback in notebooks
finalizers  runs blocking cleanup code from a finalizer
threads     a thread pool that also works after the main thread has ended
resources   finds how many CPUs and how much memory this process may use
open_files  reads and raises the limit on open files
malloc      tunes the C library's allocator
private     keeps other accounts out of local folders and files
atomic      writes local files atomically
lookup      looks up local paths, and never mistakes an error for a missing file
"""
