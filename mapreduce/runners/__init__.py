"""The runners, which execute a job on this machine, on a cluster or on Spark.

All runners write the same bytes. Read dispatch.py first, which selects a runner, and then
driver.py, which the inline, local and Spark runners share.
"""
