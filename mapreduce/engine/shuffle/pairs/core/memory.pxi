# Growable byte arrays. They own all memory that the core allocates, so no other code frees any.

cdef enum:
    MAX_DEPTH = 32  # maximum nesting of tuples, which limits the recursion
    MAX_ITEM_BYTES = 1 << 28  # maximum size of a key or value, so that sizes fit into 32 bits
    PAUSE_ITEMS = 1 << 16  # long loops call `pause` after this many items


cdef struct Span:
    # A view of bytes that another object owns.
    const uint8_t* data
    size_t size


@cython.final
cdef class Bytes:
    """A growable byte array. Growing it invalidates all pointers into `data`."""

    cdef uint8_t* data
    cdef size_t size, capacity

    def __cinit__(self):
        self.grow(0)

    def __dealloc__(self):
        PyMem_RawFree(self.data)

    cdef int grow(self, size_t needed) except -1:
        # Add only a quarter, because unused capacity counts towards a task's address space limit.
        cdef size_t capacity = needed + needed // 4 + 64
        cdef void* data = PyMem_RawRealloc(self.data, capacity)
        if data == NULL:
            raise MemoryError
        self.data = <uint8_t*>data
        self.capacity = capacity
        return 0

    cdef inline uint8_t* extend(self, size_t size) except NULL:
        """Append `size` uninitialized bytes, and return a pointer to them."""
        if self.size + size > self.capacity:
            self.grow(self.size + size)
        self.size += size
        return self.data + self.size - size

    cdef inline int add(self, const void* data, size_t size) except -1:
        memcpy(self.extend(size), data, size)
        return 0

    cdef inline int add_byte(self, uint8_t byte) except -1:
        self.extend(1)[0] = byte
        return 0

    cdef inline int add_little_endian(self, uint64_t number, int size) except -1:
        cdef uint8_t* at = self.extend(size)
        for i in range(size):
            at[i] = number >> 8 * i
        return 0

    cdef inline int add_big_endian(self, uint64_t number, int size) except -1:
        write_big_endian(self.extend(size), number, size)
        return 0

    cdef inline Span span(self) noexcept:
        return Span(self.data, self.size)

    cdef bytes copy(self):
        return copy_of(self.span())


cdef inline void write_big_endian(uint8_t* at, uint64_t number, int size) noexcept:
    for i in range(size):
        at[i] = number >> 8 * (size - 1 - i)


cdef inline Span span_of(bytes data) noexcept:
    return Span(<const uint8_t*>PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef inline int add_bytes(Bytes out, bytes data) except -1:
    return out.add(PyBytes_AS_STRING(data), PyBytes_GET_SIZE(data))


cdef inline bytes copy_of(Span span):
    """Copy a span into a bytes object.

    As in pickle, even a single byte becomes a new object instead of Python's cached one.
    """
    cdef bytes copy = PyBytes_FromStringAndSize(NULL, span.size)
    if span.size:
        memcpy(PyBytes_AS_STRING(copy), span.data, span.size)
    return copy


cdef inline bint are_equal(Span one, Span other) noexcept:
    return one.size == other.size and memcmp(one.data, other.data, one.size) == 0


cdef inline int compare(Span one, Span other) noexcept:
    cdef int order = memcmp(one.data, other.data, min(one.size, other.size))
    return order if order else (one.size > other.size) - (one.size < other.size)


# Blocks are read only through the following functions, which check the bounds.

cdef inline const uint8_t* read(Span* unread, size_t size) except NULL:
    if size > unread.size:
        raise CorruptBlock
    unread.data += size
    unread.size -= size
    return unread.data - size


cdef inline uint64_t read_little_endian(Span* unread, int size) except? 0xFFFFFFFFFFFFFFFF:
    cdef const uint8_t* at = read(unread, size)
    cdef uint64_t number = 0
    for i in range(size):
        number |= <uint64_t>at[i] << 8 * i
    return number


cdef inline bint skip(Span* unread, uint8_t byte) noexcept:
    """Consume the next byte if it equals `byte`, and return whether it did."""
    if unread.size == 0 or unread.data[0] != byte:
        return False
    unread.data += 1
    unread.size -= 1
    return True


cdef inline bint skip_bytes(Span* unread, bytes data) noexcept:
    """Consume the next bytes if they equal `data`, and return whether they did."""
    cdef Span expected = span_of(data)
    if not are_equal(Span(unread.data, min(unread.size, expected.size)), expected):
        return False
    unread.data += expected.size
    unread.size -= expected.size
    return True


cdef int pause() except -1:
    """Let other threads report progress, and raise KeyboardInterrupt after Ctrl-C."""
    with nogil:
        pass
    return PyErr_CheckSignals()
