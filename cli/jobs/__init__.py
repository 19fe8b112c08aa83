"""The commands that create, run, watch and control jobs. Start reading at run.py."""
