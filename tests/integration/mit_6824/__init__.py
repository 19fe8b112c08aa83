"""Job files modelled on the test programs of the MapReduce lab in MIT's course 6.824 (6.5840).

Each job checks the same property as the lab program of the same name. The jobs record when and how
often their tasks run, using marker files in the local folder that `--set folder=` names.
"""
