"""The dashboard: shows the cluster and its jobs in a browser.

Start reading at `pages`, which has a route for each page. `server` runs the web server, and
`guard` controls access. Pages get their data from `cached_queries`, which all browsers share, and
pure functions prepare it for the templates. Requires the `ui` extra.
"""
