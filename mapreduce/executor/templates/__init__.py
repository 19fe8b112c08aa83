"""Starts task processes by forking a template process. Read `template` first.

A template has imported the engine and large libraries, and never runs user code. So a fork is
as clean as a new interpreter, but starts in milliseconds instead of seconds.

template  the template's own program
fork      the executor's side of one fork
pool      the executor's side of its templates: which one serves a job, and when it ends
early     starts the first template while the program still prepares its job
imports   what a template imports for a job
messages  what the two sides send

A template serves a job only if it has imported a subset of the job's libraries, and then it
imports the rest. So a job can't be affected by the jobs before it. Libraries read their thread
counts when they are imported, so only a template without libraries accepts different counts.

The executor does not wait for these imports. It sends the file descriptors for the future
process, and uses its own ends at once. If the template dies before the fork, the slot spawns
a process instead. If it dies later, its forks are found by `killing.MARK` and killed.

A new template is started when the program's environment variables, current folder, `sys.path`,
resource limits or installed packages change.
"""
