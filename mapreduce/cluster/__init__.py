"""The zerorpc services: masters that assign tasks, and workers that run them.

consensus   Raft: which master leads, and the decisions that are final
master      the leader: it drives the scheduler and the runs of jobs
worker      gets tasks, runs them, and reports
launch      writes a cluster.ini, and starts and stops its servers on this machine

The modules beside these folders are what masters, workers and clients share: the connection to the
masters, their messages, and the records of jobs in the store.
"""
