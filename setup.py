"""Builds the compiled core of the shuffle. All else is in pyproject.toml.

Without a C compiler the build warns and goes on: the package then shuffles in plain Python.
"""

import runpy

from Cython.Build import cythonize
from setuptools import Extension, setup

FOLDER = "mapreduce/data/shuffle/pairs/core"
checksum = runpy.run_path(f"{FOLDER}/checksum.py")["source_checksum"]()
core = Extension(
    f"{FOLDER.replace('/', '.')}._core",
    [f"{FOLDER}/_core.pyx"],
    define_macros=[("SOURCE_CHECKSUM", f"{checksum}UL")],
    extra_compile_args=["-fno-strict-aliasing"],
)
# By force, so that old C code never gets the checksum of new sources, whatever the files' times.
[built] = cythonize([core], build_dir="build/cython", force=True)
built.optional = True
setup(ext_modules=[built])
