"""Backups of a running cluster, in a folder of any file system; see docs/backups.md.

format       what the files of a backup contain
folder       reads and writes them
lock         lets one process at a time change the folder
quorum       how many replicas a backup reads
saving       takes a backup
upkeep       verifies and drops backups
restoring    writes a backup into a store
"""
