"""What users are told about a run. It lies above the features, whose findings it collects."""
