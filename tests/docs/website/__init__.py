"""Tests of the code that builds the website. `make docs` itself checks the built site."""
