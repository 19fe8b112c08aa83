"""The cache of the runners on one machine, and how they get fingerprints."""
