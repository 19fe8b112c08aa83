"""`Dataset`: pipelines of functions, which compile to the steps of a `Job`.

    dataset      what users call: it builds a graph of `nodes`
    computable   its actions
    compiler     from that graph to steps
    actions      runs the job, and returns its items
    chains       the mappers and reducers of these steps: chains of `operations`

Task processes import only the chains and their operations, so this file imports nothing.
"""
