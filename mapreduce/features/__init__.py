"""Optional features that build on the engine, such as reuse and profiling.

Start with `outcomes`, which defines what each feature adds to a task's result.
ARCHITECTURE.md lists the places where features hook into the engine.
"""
