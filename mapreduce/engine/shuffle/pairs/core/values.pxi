# Encodes and decodes values, and keys as the mapper emitted them. The format uses pickle's opcodes
# (see `pickletools`), so a process without this core can read it with `pickle.Unpickler`.
#
#     value = NONE / TRUE / FALSE
#           / INT8 byte / INT32 4bytes / LONG 08 8bytes     little-endian
#           / FLOAT 8bytes                                  big-endian
#           / SHORT_TEXT size1 utf8 / TEXT size4 utf8
#           / SHORT_BYTES size1 data / BYTES size4 data
#           / MARK *value TUPLE
#           / GLOBAL ...                                    a date or datetime: see times.pxi
#           / (SHORT_BYTES size1 / BYTES size4) pickle PICKLED    any other object

cdef enum:
    NONE = 0x4E
    TRUE = 0x88
    FALSE = 0x89
    INT8 = 0x4B
    INT32 = 0x4A
    LONG = 0x8A
    FLOAT = 0x47
    SHORT_TEXT = 0x8C
    TEXT = 0x58
    SHORT_BYTES = 0x43
    BYTES = 0x42
    MARK = 0x28
    TUPLE = 0x74
    GLOBAL = 0x63
    PICKLED = 0x51  # pickle's "persistent id"


cdef enum Encoding:
    REFUSED  # the value can't be pickled, or is too large
    PLAIN  # the value is immutable, and was encoded without calling pickle
    AS_PICKLE


cdef int encode(Bytes out, value) except -1:
    """Replace the content of `out` with an encoded value, and return the `Encoding` used."""
    out.size = 0
    if add_plain(out, value, 0):
        return PLAIN if out.size <= MAX_ITEM_BYTES else REFUSED
    out.size = 0
    try:
        pickled = dumps(value, 5)
    except Exception:  # an object's __reduce__ may raise anything
        return REFUSED
    if not add_sized(out, SHORT_BYTES, BYTES, span_of(pickled)):
        return REFUSED
    out.add_byte(PICKLED)
    return AS_PICKLE


cdef bint add_plain(Bytes out, value, int depth) except -1:
    """Append an encoded value, or return False if it must be pickled, as subclass instances are."""
    cdef Span text
    if type(value) is str:
        owner = utf8(value, &text)
        return add_sized(out, SHORT_TEXT, TEXT, text)
    if type(value) is int:
        return add_int(out, value)
    if type(value) is tuple:
        if depth == MAX_DEPTH:
            return False
        out.add_byte(MARK)
        for part in <tuple>value:
            if not add_plain(out, part, depth + 1):
                return False
        out.add_byte(TUPLE)
    elif type(value) is float:
        out.add_byte(FLOAT)
        out.add_big_endian(bits_of(value), 8)
    elif type(value) is bytes:
        return add_sized(out, SHORT_BYTES, BYTES, span_of(value))
    elif value is None or type(value) is bool:
        out.add_byte(NONE if value is None else TRUE if value is True else FALSE)
    elif type(value) is date or type(value) is datetime:
        return add_time(out, value)
    else:
        return False
    return True


cdef inline object utf8(text, Span* span):
    """Point `span` at a string's UTF-8 encoding, which may include lone surrogates.

    Return the object that owns the bytes. The caller must keep it alive while using `span`.
    """
    cdef Py_ssize_t size
    try:
        span.data = <const uint8_t*>PyUnicode_AsUTF8AndSize(text, &size)
        span.size = size
    except UnicodeEncodeError:
        text = text.encode("utf-8", "surrogatepass")
        span[0] = span_of(text)
    return text


cdef inline bint add_sized(Bytes out, uint8_t short_code, uint8_t code, Span span) except -1:
    if span.size > MAX_ITEM_BYTES:
        return False
    if span.size < 256:
        out.add_little_endian(short_code | span.size << 8, 2)
    else:
        out.add_little_endian(code | <uint64_t>span.size << 8, 5)
    out.add(span.data, span.size)
    return True


cdef inline bint add_int(Bytes out, value) except -1:
    cdef int overflow
    cdef int64_t number = PyLong_AsLongLongAndOverflow(value, &overflow)
    if overflow:
        return False
    if 0 <= number < 256:
        out.add_little_endian(INT8 | number << 8, 2)
    elif number == <int32_t>number:
        out.add_little_endian(INT32 | <uint64_t>number << 8, 5)
    else:
        out.add_little_endian(LONG | 8 << 8, 2)
        out.add_little_endian(number, 8)
    return True


cdef inline uint64_t bits_of(double number) noexcept:
    cdef uint64_t bits
    memcpy(&bits, &number, 8)
    return bits


# Decoding ----------------------------------------------------------------------------------------


cdef object decode(Span* unread, int depth):
    """Consume and return one value. Raise `CorruptBlock` if its encoding is invalid."""
    cdef uint8_t code = read(unread, 1)[0]
    cdef size_t size
    if code == SHORT_TEXT or code == TEXT:
        size = read(unread, 1)[0] if code == SHORT_TEXT else read_little_endian(unread, 4)
        try:
            return PyUnicode_DecodeUTF8(<const char*>read(unread, size), size, "surrogatepass")
        except UnicodeDecodeError:
            raise CorruptBlock from None
    if code == INT8:
        return read(unread, 1)[0]
    if code == INT32:
        return <int32_t>read_little_endian(unread, 4)
    if code == MARK and depth < MAX_DEPTH:
        return decode_tuple(unread, depth + 1)
    if code == FLOAT:
        return decode_float(read(unread, 8))
    if code == SHORT_BYTES or code == BYTES:
        size = read(unread, 1)[0] if code == SHORT_BYTES else read_little_endian(unread, 4)
        data = copy_of(Span(read(unread, size), size))
        return loads(data) if skip(unread, PICKLED) else data
    if code == LONG and skip(unread, 8):
        return <int64_t>read_little_endian(unread, 8)
    if code == NONE:
        return None
    if code == TRUE or code == FALSE:
        return code == TRUE
    if code == GLOBAL:
        unread[0] = Span(unread.data - 1, unread.size + 1)  # the heads include this opcode
        return decode_time(unread)
    raise CorruptBlock


cdef inline double decode_float(const uint8_t* at) noexcept:
    cdef uint64_t bits = prefix_of(Span(at, 8), 0)
    cdef double number
    memcpy(&number, &bits, 8)
    return number


cdef tuple decode_tuple(Span* unread, int depth):
    if skip(unread, TUPLE):
        return ()
    first = decode(unread, depth)
    if skip(unread, TUPLE):
        return (first,)
    second = decode(unread, depth)
    if skip(unread, TUPLE):  # pairs are the most common tuples, so build them without a list
        return first, second
    parts = [first, second]
    while not skip(unread, TUPLE):
        parts.append(decode(unread, depth))
    return tuple(parts)


cdef int decode_into(list values, Span unread, size_t count) except -1:
    """Decode a span into `values`. Raise `CorruptBlock` unless it has exactly `count` values."""
    for _ in range(count):
        values.append(decode(&unread, 0))
    if unread.size:
        raise CorruptBlock
    return 0


def decoded(bytes data not None, size_t count):
    """Return the `count` values encoded in `data`, or raise `CorruptBlock`."""
    values = []
    decode_into(values, span_of(data), count)
    return values
