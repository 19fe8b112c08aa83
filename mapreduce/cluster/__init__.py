"""The zerorpc services: masters that assign tasks, and workers that run them.

consensus   Raft: which master leads, and the decisions that are final
master      the leader: it drives the scheduler and the runs of jobs
worker      gets tasks, runs them, and reports
launch      writes a cluster.ini, and starts and stops its servers on this machine

Start reading at `messages.py`, then `master/dispatcher.py` and `worker/server.py`. The modules
next to these folders are shared by masters, workers and clients: the connection to the masters,
their messages, and the job records in the store.

In this package, *the hub* is gevent's event loop. Code that runs in its greenlets needs no
locks, but must not block.
"""
