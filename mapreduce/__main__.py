"""The entry point that lets `python -m mapreduce` run the `mapreduce` command."""

from dynamo.cli.mapreduce import main

main(prog_name="mapreduce")
