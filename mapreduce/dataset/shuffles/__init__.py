"""Operations that span tasks: aggregates, joins and positions. Start with `aggregation`."""
