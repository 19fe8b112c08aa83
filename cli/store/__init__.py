"""The commands of `dynamo`, apart from its entry point."""
