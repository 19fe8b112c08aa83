"""The description of a job: its options, its plan of steps, and the specs of its tasks.

Start reading at `plan.py`, then `specs.py`.
"""
