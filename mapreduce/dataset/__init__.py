"""`Dataset`: pipelines of functions, which compile to the steps of a `Job`.

Read dataset.py first.

    dataset      the sources and operations that users call, which build a graph of nodes
    computable   the actions, such as `collect` and `write`
    options      the types of their keyword arguments
    advice/      errors that lead from the spellings of pandas and others to ours
    running/     runs the job, and returns its items
    plan/        compiles the graph to steps, whose mappers and reducers are chains of operations
    csv_types/   the types of CSV fields; its part `planning` lies above plan/
    shuffles/    operations that move items between tasks
    verbs/       operations within a task
    base/        the base classes of operations

Imports go downward only. Task processes need only the chains and their operations, so this file
imports nothing.
"""
