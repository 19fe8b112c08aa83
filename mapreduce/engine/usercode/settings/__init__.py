"""The settings of a process that affect the user's code, such as the context of `decimal`.

`table.py` lists them all, so read it first. `snapshots.py` restores them between tasks, and
`sending.py` copies them from a program to its tasks. The other modules read and write them.
"""
