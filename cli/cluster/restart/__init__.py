"""`mapreduce restart`: restarts the servers of a cluster while it keeps serving.

Start reading at rolling.py.

command   the options, and what is printed at the end
rolling   the procedure: check, then for each step hand over, drain, restart and wait
plan      which servers stop together, and in which order
upgrade   what the protocol numbers of the installed release allow
packages  what the servers need to start in the new environment
health    what the servers say about themselves, and whether they have caught up
patience  when to give up waiting for the servers
hosts     the part that runs on each host, and how it is called
"""
