"""What an operation is, and what all operations share."""
