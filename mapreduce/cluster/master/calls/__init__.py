"""The calls that users and workers make to a master, and how standbys forward them.

Start reading at `client_service.py` for users, and at `worker_service.py` for workers.
"""
