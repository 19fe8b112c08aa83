"""Shared code that starts clusters, measures programs and caches their inputs."""
