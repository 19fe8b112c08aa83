"""Warns if tasks have other values in the user's modules than the user expects.

A module reaches tasks in one of two ways (`mapreduce.engine.usercode.shipping.pickling`). If they
import it, they miss what the program has set in it. If it travels by value, it has read the
program's environment, and not `env`. Values are neither sent nor shown for this: one may be a
password.

search       the variables that the job's code names
checksums    a number for a value, the same in the program and in tasks
of_program   the program's side: it takes the checksums
comparison   the side of tasks: they compare theirs
edits        files that have changed since the program imported them
env_reads    the environment variables that a module reads when it is imported

`second_import` is how the runner "inline" imports modules that the program already has.

Setting the values that differ would be a guess: workers would get the laptop's paths and devices,
and a flag "this library is set up" would arrive without the setup.
"""

OWN_MODULES = "own modules:"
"""How the subject of a warning begins if tasks miss a value that the program has set."""
