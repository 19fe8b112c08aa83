"""Keeps local task processes alive, so that later runs can use their kept results.

spares   the program's side: the pool of idle processes, and which one may serve a run
resting  the child's side: unloads the job after a run
"""
