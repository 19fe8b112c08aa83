"""Run the store contract tests against a real cluster's client."""

import pytest

from dynamo.net.client import Client
from tests.dynamo.store_battery import StoreBattery

pytestmark = pytest.mark.slow


class TestClient(StoreBattery):
    @pytest.fixture
    def store(self, client: Client) -> Client:
        return client
