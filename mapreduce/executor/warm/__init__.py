"""Keeps local task processes alive so later runs can reuse `per_process(keep=True)` results.

Read `spares` first, then `resting`.

spares        the program's side: the pool of idle processes, and which one may serve a run
uses          finds the kept functions that a run uses
resting       the child's side: unloads the job after a run
kept_results  the results, and whether a later run may use them
own_objects   finds references to the user's code in a result
reloads       tells the user about slow loads that each run repeats
"""
