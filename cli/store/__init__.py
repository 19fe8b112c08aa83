"""The subcommands of `dynamo`. Start reading at cli/dynamo.py, which lists them."""
