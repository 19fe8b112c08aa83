# A key's *rank* is a byte string that sorts as the key does under `portable_hash.order`. Equal
# keys, such as 1, 1.0 and True, have the same rank.
#
#     rank    = 01                     None
#             / 02 nearest rest        a number: the nearest float, and the integer remainder
#             / 03 escaped             a string in UTF-8, which sorts by code point
#             / 04 escaped             bytes
#             / 05 *rank 00            a tuple or named tuple
#             / 06 *rank 00            a record whose class name sorts before "date": name and fields
#             / 07 4bytes              a date: its `day_number`, big-endian
#             / 08 8bytes              a naive datetime: its `microseconds_of`, big-endian
#             / 09 8bytes              an aware datetime: the same, in UTC
#             / 0A *rank 00            a record whose class name sorts after those of the times
#     nearest = 8bytes                 big-endian; sign bit set if positive, else all bits inverted
#     rest    = (80 + n) nbytes        big-endian
#             / (80 - n) nbytes        256**n + rest, if the rest is negative
#     escaped = *byte 00               with 01 01 for 00, and 01 02 for 01
#
# No rank is a prefix of another rank. Ranks can therefore be concatenated, and inverting their
# bits reverses their order.

cdef enum Kind:
    END
    NULL_KEY
    NUMBER_KEY
    TEXT_KEY
    BYTES_KEY
    TUPLE_KEY
    EARLY_RECORD_KEY
    DATE_KEY
    NAIVE_KEY
    AWARE_KEY
    LATE_RECORD_KEY

cdef int64_t EXACT = 1LL << 53  # a float represents every integer up to this one exactly
cdef uint64_t SIGN = 1ULL << 63


cdef bint add_rank(Bytes out, key, dict classes, int depth=0) except -1:
    """Append a key's rank, or return False if the key has none.

    NaN, integers of over 1,000 bits, tuples nested beyond `MAX_DEPTH` and unsupported types have
    no rank. `out` may then end with a partial rank.

    `classes` collects the classes of records by name. Records of a second class with the same name
    have no rank, because they would share ranks with unequal keys.
    """
    cdef Span text
    if type(key) is str:
        owner = utf8(key, &text)
        add_escaped(out, TEXT_KEY, text)
    elif type(key) is int or type(key) is bool:
        return add_int_rank(out, key)
    elif is_tuple(key):
        return add_parts_rank(out, TUPLE_KEY, <tuple>key, classes, depth)
    elif type(key) is bytes:
        add_escaped(out, BYTES_KEY, span_of(key))
    elif type(key) is float and not isnan(<double>key):
        add_nearest(out, key)
        out.add_byte(0x80)
    elif key is None:
        out.add_byte(NULL_KEY)
    elif type(key) is date:
        out.add_byte(DATE_KEY)
        out.add_big_endian(day_number(key), 4)
    elif type(key) is datetime:
        return add_datetime_rank(out, key)
    else:
        return add_record_rank(out, key, classes, depth)
    return True


cdef bint add_parts_rank(Bytes out, uint8_t kind, tuple parts, dict classes, int depth) except -1:
    if depth == MAX_DEPTH:
        return False
    out.add_byte(kind)
    for part in parts:
        if not add_rank(out, part, classes, depth + 1):
            return False
    out.add_byte(END)
    return True


cdef bint add_record_rank(Bytes out, key, dict classes, int depth) except -1:
    parts = parts_of_record(key)
    if parts is None or classes.setdefault(parts[0], type(key)) is not type(key):
        return False
    if parts[0] < "date":
        return add_parts_rank(out, EARLY_RECORD_KEY, parts, classes, depth)
    is_late = parts[0] > "datetime with time zone"
    return is_late and add_parts_rank(out, LATE_RECORD_KEY, parts, classes, depth)


cdef tuple parts_of_record(key):
    """Return the class name and the fields of a record, or None for any other key."""
    reader = record_reader(type(key))
    return None if reader is None else reader(key)


cdef inline bint is_tuple(key) except -1:
    return type(key) is tuple or (isinstance(key, tuple) and is_named_tuple(type(key)))


cdef bint add_datetime_rank(Bytes out, moment) except -1:
    try:
        offset = offset_of(moment)
    except Exception:  # a user's zone may raise anything, which the Python shuffle then reports
        return False
    out.add_byte(NAIVE_KEY if offset is None else AWARE_KEY)
    out.add_big_endian(microseconds_of(moment, offset), 8)
    return True


cdef inline int add_escaped(Bytes out, uint8_t kind, Span span) except -1:
    cdef uint8_t* at = out.extend(2 * span.size + 2)
    cdef uint8_t byte
    at[0] = kind
    at += 1
    for i in range(span.size):
        byte = span.data[i]
        if byte < 2:
            at[0] = 1
            at += 1
            byte += 1
        at[0] = byte
        at += 1
    at[0] = END
    out.size = at + 1 - out.data
    return 0


cdef inline int add_nearest(Bytes out, double number) except -1:
    cdef uint64_t bits = bits_of(fabs(number))  # -0.0 must have the same rank as 0.0
    out.add_byte(NUMBER_KEY)
    return out.add_big_endian(~(bits | SIGN) if number < 0 else bits | SIGN, 8)


cdef bint add_int_rank(Bytes out, key) except -1:
    cdef int overflow
    cdef int64_t number = PyLong_AsLongLongAndOverflow(key, &overflow)
    if not overflow and -EXACT <= number <= EXACT:
        add_nearest(out, <double>number)
        out.add_byte(0x80)
        return True
    if key.bit_length() > 1000:  # `float` overflows at 1,024 bits
        return False
    nearest = float(key)
    rest = key - int(<object>nearest)
    size = (rest.bit_length() + 7) // 8
    add_nearest(out, nearest)
    out.add_byte(0x80 - size if rest < 0 else 0x80 + size)
    add_bytes(out, (rest + (1 << 8 * size) if rest < 0 else rest).to_bytes(size, "big"))
    return True


cdef inline void invert(Bytes out, size_t start) noexcept:
    for i in range(start, out.size):
        out.data[i] = ~out.data[i]


cdef bint are_alike(one, other) except -1:
    """Return whether two objects with ranks have matching types, including inside tuples.

    If so, Python's `<` agrees with their ranks. Otherwise `<` may raise an error.
    """
    if type(one) is datetime and type(other) is datetime:
        return (offset_of(one) is None) == (offset_of(other) is None)
    if is_number(one) and is_number(other):
        return True
    if not (isinstance(one, tuple) and isinstance(other, tuple)):
        # Records have no `<`.
        return type(one) is type(other) and (type(one) is str or not record_reader(type(one)))
    if len(<tuple>one) != len(<tuple>other):
        return False
    for i in range(len(<tuple>one)):
        if not are_alike((<tuple>one)[i], (<tuple>other)[i]):
            return False
    return True


cdef inline bint is_number(value) noexcept:
    return type(value) is int or type(value) is float or type(value) is bool


# Partitions --------------------------------------------------------------------------------------


cdef int add_written(Bytes out, key) except -1:
    """Append the bytes that `portable_hash.written` returns for a key, which must have a rank."""
    cdef Span text
    cdef int overflow = 1, size = 1
    cdef int64_t number = 0
    if type(key) is str:
        owner = utf8(key, &text)
        return out.add(text.data, text.size)
    if isinstance(key, tuple):
        return add_written_parts(out, b"t", <tuple>key)
    if type(key) is bytes:
        out.add_byte(b"b")
        return add_bytes(out, key)
    if type(key) is date:
        return add_written_date(out, key)
    if type(key) is int:
        number = PyLong_AsLongLongAndOverflow(key, &overflow)
    elif (parts := parts_of_record(key)) is not None:
        return add_written_parts(out, b"o", parts)
    if overflow or <uint64_t>number == SIGN:
        return add_bytes(out, written(key))
    while (-number if number < 0 else number) >> (8 * size - 1):
        size += 1
    out.add_byte(b"i")
    return out.add_big_endian(number, size)


cdef int add_written_parts(Bytes out, uint8_t prefix, tuple parts) except -1:
    cdef size_t start
    out.add_byte(prefix)
    for part in parts:
        out.extend(4)
        start = out.size
        add_written(out, part)
        write_big_endian(out.data + start - 4, out.size - start, 4)
    return 0


cdef uint32_t CRC_TABLE[256]


cdef void fill_crc_table() noexcept:
    cdef uint32_t crc
    for byte in range(256):
        crc = byte
        for _ in range(8):
            crc = crc >> 1 ^ (0xEDB88320U if crc & 1 else 0)
        CRC_TABLE[byte] = crc


fill_crc_table()


cdef inline uint32_t crc32(Span span) noexcept:
    """Return the same checksum as `zlib.crc32` (RFC 1952, section 8)."""
    cdef uint32_t crc = 0xFFFFFFFFU
    for i in range(span.size):
        crc = CRC_TABLE[(crc ^ span.data[i]) & 0xFF] ^ crc >> 8
    return ~crc


def rank_of(key):
    """Return the rank of a key, or None if it has none."""
    out = Bytes()
    return out.copy() if add_rank(out, key, {}) else None


def sorted_by_rank(list values not None):
    cdef Bytes out = Bytes()
    cdef dict classes = {}
    cdef list ranks = []
    for value in values:
        out.size = 0
        if not add_rank(out, value, classes):
            return None
        ranks.append(out.copy())
    places = list(range(len(ranks)))
    places.sort(key=ranks.__getitem__)
    return [values[place] for place in places]
