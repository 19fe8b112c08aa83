"""Programs in any language as mappers, reducers and combiners."""
