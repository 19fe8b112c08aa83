"""Programs in any language as mappers, reducers and combiners. Read `streaming.py` first."""
