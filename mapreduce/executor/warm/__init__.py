"""Keeps a local process with a result of `per_process(keep=True)` for the program's later runs.

spares        the program's side: the processes that wait, and which may serve a run
uses          whether a run uses the function that has made a result
resting       the child's side: what it drops after a run
kept_results  the results, and whether a later run may use them
own_objects   what a result holds of the user's code
sources       whether the files that a result was made from have changed
path_calls    hears of the paths that code tests or builds
reloads       tells the user what each run loads again
slow_imports  finds the imports among that
"""
