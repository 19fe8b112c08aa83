"""Write the parts of a `keys:PREFIX` output, and read the committed keys."""

from mapreduce.data.outputs import keys

OUTPUT = "keys:n:"


def part_of(store, run, *batches):
    encoder = keys.encoder(OUTPUT)
    blocks = [(encoder.add(batch), len(batch)) for batch in batches]
    return keys.KeysOutput(store, OUTPUT, run).write("part-00000", "", blocks)


def written(store):
    return {key: store.get(key).values for key in store.list("n:")}
