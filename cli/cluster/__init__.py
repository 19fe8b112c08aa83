"""Commands that set up, start, stop and watch servers. Start reading at up_down.py."""
