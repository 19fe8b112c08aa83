"""Operations that work together across tasks: aggregates, joins and positions."""
