"""Compiles the core of the shuffle, and other hot loops. All else is in pyproject.toml.

Without a C compiler the build warns and goes on: the package then runs them in plain Python.
"""

import runpy
from pathlib import Path

from Cython.Build import cythonize
from setuptools import Extension, setup

if Path("dynamo/cli").is_file():
    raise SystemExit(
        "dynamo/cli must be a symbolic link, but this copy of the source has text files in place "
        "of links. Clone it again with `git clone -c core.symlinks=true`; on Windows, within WSL."
    )

source_checksum = runpy.run_path("mapreduce/extensions.py")["source_checksum"]


def extension(source: str) -> Extension:
    described = Extension(
        source.removesuffix(".pyx").replace("/", "."),
        [source],
        define_macros=[("SOURCE_CHECKSUM", f"{source_checksum(Path(source).parent)}UL")],
        extra_compile_args=["-fno-strict-aliasing"],
    )
    # By force, so that old C code never gets the checksum of new sources.
    [built] = cythonize([described], build_dir="build/cython", force=True)
    built.optional = True
    return built


setup(
    ext_modules=[
        extension("mapreduce/engine/shuffle/pairs/core/_core.pyx"),
        extension("mapreduce/data/_row_loops.pyx"),
        extension("mapreduce/values/_snapshots.pyx"),
    ]
)
