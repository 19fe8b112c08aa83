"""What masters store about runs, and how a new leader continues from that.

Start reading at `takeover.py`, then `journal.py` and `decisions.py`.
"""
