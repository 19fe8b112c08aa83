"""The S3 gateway (docs/guides/s3.md): a client of the store that serves its files over HTTP.

It keeps no state. A request passes these modules:

    server         HTTP and TLS, by uvicorn; gives each request a thread
    gateway        checks the signature (signatures), and finds the caller's own client (callers)
    routes         chooses the call, and refuses what it would have to ignore
    buckets, listing, objects, multipart      the calls; names has the rule for keys and paths

Only the commands import this package.
"""
