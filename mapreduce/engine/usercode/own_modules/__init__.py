"""Makes tasks see the program's values in the user's modules, or warns if they don't.

A module reaches tasks in one of two ways (`mapreduce.engine.usercode.shipping.pickling`). If
tasks import it, they would miss the values that the submitting program has set in it. If it is
pickled by value, it has read the program's environment instead of `env`.

Tasks that share the program's disk receive its values. On a cluster, a module is imported only if
the user has listed it in `modules=`. Its values are then not sent, because workers would receive
the laptop's paths, devices and passwords. Tasks compare checksums instead, and warn.

submitter_checksums  describes the variables in the submitting program; read this first
search               finds the variables that the job's code names
writes               finds the variables that a function changes
holders              finds and replaces their objects in default arguments and closures
function_state       finds and sets the state that belongs to a function itself
value_file           the private file with their values
program_values       writes that file
task_values          opens that file in a task process
setter               sets the variables there
checksums            computes a checksum that is the same in the program and in tasks
comparison           compares the checksums with the values in a task process
clients              refuses a client whose settings the program has changed
beside               gives tasks the program's arguments and sources, through `private_files`
edits                keeps the sources that the program has imported
repeated_imports     imports those sources in a task process
file_guard           keeps such an import from changing files
log_records          passes the tasks' records to the program's handlers
env_reads            finds the environment variables that a module reads at import
env_watch            notices, in a task process, the reads that the source does not show
env_flow             follows the values from those reads through the modules
trees                compares, part by part, the objects that are computed from `env`
fresh_import         shows what those objects were before the program changed them
cached_results       finds the results that the program's cached functions hold
result_setter        repeats the program's changes to such a result in a task
lost_changes         refuses such changes if the function is pickled by value
changed_paths        finds the statements that may make such changes
collector            pauses the garbage collector
second_import        lets the inline runner import modules that the program has already imported
"""

OWN_MODULES = "own modules:"
"""The prefix of `Note.subject` for warnings that tasks miss a value set by the program."""
