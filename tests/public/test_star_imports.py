"""`import *` still provides the names that it provided in 0.1.0, even if they are not public."""

import pytest


@pytest.mark.parametrize(
    ("module", "name"),
    [
        ("dynamo.errors", "UNDECODABLE"),
        ("dynamo.files", "FileMissing"),
        ("dynamo.files", "read_range"),
        ("dynamo.store", "Conflict"),
        ("dynamo.update", "Reading"),
        ("mapreduce.errors", "DynamoError"),
    ],
)
def test_star_import_still_provides_non_public_names_of_release_0_1(module: str, name: str) -> None:
    imported: dict[str, object] = {}
    exec(f"from {module} import *", imported)
    assert name in imported
