"""The S3 gateway (docs/guides/s3.md): a client of the store that serves its files over HTTP.

The gateway keeps no state. Read `gateway.py` first. A request passes through these modules:

    server, connections       handle HTTP and TLS with uvicorn, and close idle connections
    application, exchange     wait for clients in the event loop, and for the store in threads
    transfers, buffer_limits  move large bodies in bounded memory
    gateway                   checks the signature (signatures) and identifies the user (callers)
    routes                    chooses the S3 call, and refuses unsupported parameters and headers
    buckets, listing, objects, multipart, completion, unsupported
                              implement the S3 calls

`names` maps S3 keys to paths in the store. Only the command line imports this package.
"""
