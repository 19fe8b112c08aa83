"""What users are told about a run."""
