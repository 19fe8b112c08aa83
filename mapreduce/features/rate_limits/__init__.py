"""`RateLimit`, which spaces the calls of all tasks of a program evenly.

One `schedule` hands out the *turns* of a limit, and answers with delays instead of times, so that
no clocks need to agree. `sites` says which schedule a call asks, and `limit` waits for the turns.
"""
