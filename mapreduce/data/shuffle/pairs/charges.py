"""What a map task's buffer is charged for its pairs, in bytes.

A combiner runs when the buffer is full, and a sum of floats depends on when that is. So for a task
with a combiner, the compiled core and plain Python both count these charges, and stop at the same
pair. The charges are about what plain Python needs, and more than the core does.
"""

KEY = 256
FOLDED_KEY = 160
"""For a key with its number, if the combiner is a `Fold`."""
KEY_BYTE = 3
"""For each byte of a key's code."""
VALUE = 48
"""While all values are one immutable object, they are only counted, and cost nothing."""
VALUE_BYTE = 2
"""For each byte of a value's code."""
