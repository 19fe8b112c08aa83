"""Backups of a running cluster, in a folder of any file system; see docs/operating/backups.md.

Read `format` first, then `saving` and `restoring`.

format       defines the files that make up a backup
folder       reads and writes those files
lock         lets one process at a time change the folder
quorum       decides how many replicas a backup reads
saving       takes a backup
outputs      handles job outputs that changed during a backup
inspection   finds damage in a backup, and the keys that it affects
maintenance  verifies and drops backups
comparing    compares a backup with a store
space        estimates whether a restore fits on the disks
restoring    decides what a restore writes, and in which order
writing      writes saved keys into a store
"""
