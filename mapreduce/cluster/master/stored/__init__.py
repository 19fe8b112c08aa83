"""What masters store about runs, and how a new leader continues from that."""
