"""`Dataset`: pipelines of functions, which compile to the steps of a `Job`.

    dataset      what users call: it builds a graph of nodes
    computable   its actions
    running/     runs the job, and returns its items
    plan/        from the graph to steps, whose mappers and reducers are chains of operations
    shuffles/    operations that work together across tasks
    verbs/       operations within a task
    base/        what an operation is

Imports go downward only. Task processes import only the chains and their operations, so this file
imports nothing.
"""
