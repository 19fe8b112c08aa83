"""Hypothesis strategies for cluster members and replica counts."""

from hypothesis import strategies as st

from dynamo.values.domains import Site

PLACES = st.tuples(st.sampled_from("abc"), st.integers(1, 3), st.sampled_from((1, 1, 2, 5)))
N = st.integers(1, 4)


def clusters(most=7):
    """Return a strategy for lists of sites. A node's site may differ between two examples."""
    places = st.dictionaries(st.integers(1, 9), PLACES, min_size=1, max_size=most)
    return places.map(
        lambda found: [
            Site(f"n{number}", f"{zone}{host}", zone, capacity)
            for number, (zone, host, capacity) in found.items()
        ]
    )
