# Writes and reads the four columns of a block: see `Packed` in mapreduce.engine.shuffle.blocks.

cdef enum:
    # Entries must be small because they are never split.
    ENTRY_BYTES = 8192  # `add_more` stops extending an entry at about this size


cdef struct Entry:
    # A key with `count` of its values, all encoded. `Key` explains `order` and `group_bytes`.
    Span key
    Span values
    size_t count
    Span order
    size_t group_bytes


@cython.final
cdef class BlockWriter:
    """A builder that collects entries into the columns of one block at a time."""

    cdef Bytes keys, sizes, values, orders
    cdef size_t block_bytes, records
    cdef size_t last_count, last_bytes  # number and size of the values in the last entry
    cdef bint has_orders

    def __cinit__(self, size_t block_bytes, bint has_orders):
        self.keys = Bytes()
        self.sizes = Bytes()
        self.values = Bytes()
        self.orders = Bytes()
        self.block_bytes = block_bytes
        self.has_orders = has_orders

    cdef inline bint has_room(self, const Entry* entry) noexcept:
        """Return whether an entry fits into the block. An empty block accepts any entry."""
        cdef size_t size = self.keys.size + self.sizes.size + self.values.size + self.orders.size
        return size == 0 or size + entry.key.size + entry.values.size <= self.block_bytes

    cdef int add(self, const Entry* entry) except -1:
        self.keys.add(entry.key.data, entry.key.size)
        self.values.add(entry.values.data, entry.values.size)
        self.sizes.add_little_endian(entry.count, 4)
        self.sizes.add_little_endian(entry.values.size, 4)
        self.records += entry.count
        self.last_count = entry.count
        self.last_bytes = entry.values.size
        if self.has_orders:
            self.orders.add_little_endian(entry.key.size, 4)
            self.orders.add_little_endian(entry.group_bytes, 4)
            self.orders.add_little_endian(entry.order.size, 4)
            self.orders.add(entry.order.data, entry.order.size)
        return 0

    cdef int add_more(self, const Entry* entry) except -1:
        """Add more values for the previous entry's key, extending that entry if it is small."""
        if not self.records or self.last_bytes > ENTRY_BYTES + entry.key.size:
            return self.add(entry)
        self.values.add(entry.values.data, entry.values.size)
        self.records += entry.count
        self.last_count += entry.count
        self.last_bytes += entry.values.size
        self.sizes.size -= 8  # overwrite the previous entry's count and size
        self.sizes.add_little_endian(self.last_count, 4)
        return self.sizes.add_little_endian(self.last_bytes, 4)

    cdef tuple finish(self):
        """Return the block's columns and its number of values, and start an empty block."""
        columns = self.keys.copy(), self.sizes.copy(), self.values.copy(), self.orders.copy()
        records = self.records
        self.records = 0
        self.keys.size = self.sizes.size = self.values.size = self.orders.size = 0
        return columns, records


@cython.final
cdef class BlockReader:
    """A cursor over a block's entries. Each span is the unread part of a column."""

    cdef tuple owners  # keeps alive the bytes objects that the spans point into
    cdef Span keys, sizes, values, orders

    def __cinit__(
        self,
        bytes keys not None,
        bytes sizes not None,
        bytes values not None,
        bytes orders not None,
    ):
        self.owners = keys, sizes, values, orders
        self.keys = span_of(keys)
        self.sizes = span_of(sizes)
        self.values = span_of(values)
        self.orders = span_of(orders)

    cdef inline bint has_entry(self) except -1:
        if not self.sizes.size and (self.keys.size or self.values.size):
            raise CorruptBlock
        return self.sizes.size > 0

    cdef inline int read_values(self, Entry* entry) except -1:
        entry.count = read_little_endian(&self.sizes, 4)
        entry.values.size = read_little_endian(&self.sizes, 4)
        entry.values.data = read(&self.values, entry.values.size)
        if not 0 < entry.count <= entry.values.size < 1 << 30:
            raise CorruptBlock
        return 0

    cdef inline int read_ordered_key(self, Entry* entry) except -1:
        entry.key.size = read_little_endian(&self.orders, 4)
        entry.key.data = read(&self.keys, entry.key.size)
        entry.group_bytes = read_little_endian(&self.orders, 4)
        entry.order.size = read_little_endian(&self.orders, 4)
        entry.order.data = read(&self.orders, entry.order.size)
        if entry.group_bytes > entry.order.size:
            raise CorruptBlock
        return 0
