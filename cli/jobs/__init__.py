"""The commands that create, run, watch and control jobs."""
