"""Tests of the public API, and the recorded list of its names."""
