"""The public name of `FirstFields`, the `do_hash` of executables."""

from mapreduce.engine.usercode.executables.fields import FirstFields

__all__ = ["FirstFields"]
