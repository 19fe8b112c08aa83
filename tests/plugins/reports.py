"""A pytest plugin that escapes lone surrogates, as in undecodable file names, in test reports.

pytest-xdist sends reports as strict UTF-8, and would otherwise abort the whole run.
"""

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_report_to_serializable():
    return _escaped((yield))


def _escaped(value):
    match value:
        case str():
            return value.encode(errors="backslashreplace").decode()
        case dict():
            return {key: _escaped(one) for key, one in value.items()}
        case list() | tuple():
            return type(value)(map(_escaped, value))
    return value
