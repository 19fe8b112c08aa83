"""A fixture that runs a test once for each storage engine."""

import pytest

from dynamo.disk.local import LocalDisk
from tests.dynamo.disk.engines import ENGINES, engine_named


@pytest.fixture(params=ENGINES)
def engine(request: pytest.FixtureRequest) -> type[LocalDisk]:
    return engine_named(request.param)
