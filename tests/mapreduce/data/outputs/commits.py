"""Write an output's parts, and interrupt its commit at a chosen write."""

from dynamo.errors import DynamoError

SUMMARY = {"job": "wc"}


def written(place, contents):
    return [place.output.write(name, "a", [(data, 1)]) for name, data in contents.items()]


def is_interrupted_at(place, number, forever, method, *arguments):
    """Call an output method with a fault at write `number`; return whether the fault occurred."""
    faults = place.faulty(number, forever=forever)
    try:
        getattr(place.output, method)(*arguments)
    except (OSError, DynamoError):
        assert faults.seen
    place.healed()
    return faults.seen
