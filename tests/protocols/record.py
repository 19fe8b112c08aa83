"""Records the protocol schemas: `python -m tests.protocols.record`. See `dynamo.release`."""

import argparse
import json
import sys
from pathlib import Path

from dynamo import release
from tests.protocols import additions, comparison, contents

FOLDER = Path(__file__).with_name("recorded")
COMMAND = "python -m tests.protocols.record"


def path_of(protocol, folder):
    return folder / f"{protocol}-{release.PROTOCOLS[protocol]}.json"


def objection(protocol, schema, folder=FOLDER):
    """Explain why `schema` can't use the current protocol number, or return "" if it can."""
    path, number = path_of(protocol, folder), release.PROTOCOLS[protocol]
    if not path.exists():
        return f"the {protocol} protocol {number} is not recorded: run `{COMMAND}`"
    proven = additions.PROVEN.get((protocol, number), {})
    changes = comparison.breaking_changes(json.loads(path.read_text()), schema)
    if breaks := [change for change in changes if change not in proven]:
        return "\n".join(
            [
                f"releases with the {protocol} protocol {number} would not work with this one:",
                *(f"  {line}" for line in breaks),
                f'Raise PROTOCOLS["{protocol}"] in dynamo/release.py to {number + 1}, and run '
                f"`{COMMAND}`. If no release has had {number} yet, run `{COMMAND} --unreleased`.",
                "For an addition that both sides can do without, see tests/protocols/additions.py.",
            ]
        )
    return ""


def write(schemas, folder=FOLDER, *, is_unreleased=False):
    """Record each protocol's schema, replacing the earlier recordings.

    Exit without writing anything if a protocol needs a new number.
    """
    recorded = [] if is_unreleased else [one for one in schemas if path_of(one, folder).exists()]
    if objections := [text for one in recorded if (text := objection(one, schemas[one], folder))]:
        sys.exit("\n\n".join(objections))
    for protocol, schema in schemas.items():
        for earlier in folder.glob(f"{protocol}-*.json"):
            earlier.unlink()
        path_of(protocol, folder).write_text(json.dumps(schema, indent=1) + "\n")


def main():
    parser = argparse.ArgumentParser(COMMAND, description="Record the schemas of the protocols.")
    parser.add_argument(
        "--unreleased",
        action="store_true",
        help="keep the numbers despite any change, because no release has had them yet",
    )
    is_unreleased = parser.parse_args().unreleased
    schemas = {name: one.schema for name, one in contents.described().items()}
    write(schemas, is_unreleased=is_unreleased)


if __name__ == "__main__":
    main()
