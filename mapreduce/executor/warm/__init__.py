"""Keeps the processes of a program's local run for its next one.

A run in such a process must give what it gives in a new one, so in doubt the process ends.

spares           the program's side: the processes that wait, and which may serve a run
resting          the child's side: what it drops after a run, and checks before the next
imported         whether a new process would import the same libraries
libraries        whether runs have changed these; it asks the following
import_effects   whether a later run would import them too
import_inputs    whether their imports would find the same environment and files
library_state    whether their variables are as their imports have left them
shallow_copies   the copies with which these are compared
compiled_code    whether they have state in C, which can't be compared
known_libraries  which are compared, and what is harmless in them
import_spans     hears when an import begins and ends
log_levels       restores the levels of loggers
library_changes  whether the job's code may have changed what is not compared
library_calls    the same for the code of unknown libraries
suspects         what looks like such a change
name_use         what bytecode does with names
kept_results     the results of `per_process(keep=True)`, which later runs may use
own_objects      what such a result holds of the user's code
sources          whether the files that such a result was made from have changed
path_calls       hears of the paths that code tests or builds
open_files       the files and devices that a process has open
reloads          tells the user why a slow result is not kept
"""
