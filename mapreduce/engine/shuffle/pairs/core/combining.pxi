# The work around each call of a combiner. ../../combining.py contains the Python equivalent.


def combined(combine, key, values):
    cdef list kept = []
    try:
        for pair in combine(key, Once(values)) or ():
            if type(pair) is tuple and len(<tuple>pair) == 2 and (<tuple>pair)[0] is key:
                value = (<tuple>pair)[1]
            else:
                value = value_of(pair, key, combine)
            kept.append(value if is_number(value) or type(value) in IMMUTABLE else snapshot(value))
            if len(kept) % PAUSE_ITEMS == 0:
                pause()
        return kept
    except BadPair:
        raise
    except Exception as error:
        raise failed(combine, error, key)
