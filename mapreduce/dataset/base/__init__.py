"""The base classes and shared helpers of `Dataset` operations. Start with `operations`."""
