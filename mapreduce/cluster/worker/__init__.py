"""The worker: gets tasks from the leading master, runs them, and reports their results.

Start reading at `server.py`.
"""
