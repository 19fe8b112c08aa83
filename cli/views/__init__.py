"""Formats the state of jobs and servers as text, tables and pictures. Start at show.py."""
