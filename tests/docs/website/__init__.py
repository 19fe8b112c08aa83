"""The code that builds the site. `make docs` itself checks the finished site."""
