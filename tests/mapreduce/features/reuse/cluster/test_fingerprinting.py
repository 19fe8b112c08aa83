"""A master hides the parts of a worker's answer with which a guessed secret could be confirmed."""

from types import SimpleNamespace

from msgspec.structs import replace

from mapreduce.engine.usercode.fingerprints.prints import CodePrint, Reads, StepPrints
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.cluster.fingerprinting import Fingerprinter
from mapreduce.features.reuse.messages import Query


class Vault:
    def hidden(self, code, owner):
        tokens = {name: f"{owner}({name}={value})" for name, value in code.ingredients.items()}
        return replace(code, ingredients=tokens)


def test_checksums_of_strings_and_digests_of_variables_pass_through_the_vault():
    result = FullResult(
        code_prints=(StepPrints({0: CodePrint(mentions={"123": ("a.db",)})}),),
        reads=Reads(definition_data={"shapes:Circle": "456"}),
    )
    errands = SimpleNamespace(new_name=str, run=lambda *_: [result])
    run = SimpleNamespace(id="run", code=b"", spec=SimpleNamespace(owner="user"))
    fingerprinter = Fingerprinter(errands, Vault())
    [step] = fingerprinter.of(run, bool)
    assert step.maps[0].mentions == {"user(123=)": ("a.db",)}
    reads = fingerprinter.look(run, Query(), 0, bool)
    assert reads.definition_data == {"shapes:Circle": "user(shapes:Circle=456)"}
