# Merges sorted runs with a heap. If entries compare equal, the one from the earlier run is first.


@cython.final
cdef class Run:
    """A cursor over a sorted run. `entry` is the current entry, and points into `reader`."""

    cdef object blocks
    cdef BlockReader reader
    cdef Entry entry
    cdef uint64_t prefix  # the first eight bytes of `entry.order`, for fast comparisons
    cdef size_t number  # the run's index, which breaks ties

    def __cinit__(self, blocks, size_t number):
        self.blocks = iter(blocks)
        self.number = number
        self.reader = BlockReader(b"", b"", b"", b"")

    cdef bint advance(self) except -1:
        """Move to the next entry, or return False at the end. Errors leave `entry` unchanged."""
        cdef BlockReader reader = self.reader
        cdef Entry entry
        while not reader.has_entry():
            block = next(self.blocks, None)
            if block is None:
                return False
            reader = BlockReader(*block)
        reader.read_values(&entry)
        reader.read_ordered_key(&entry)
        self.reader, self.entry, self.prefix = reader, entry, prefix_of(entry.order, 0)
        return True

    cdef inline bint is_before(self, Run other) noexcept:
        if self.prefix != other.prefix:
            return self.prefix < other.prefix
        cdef int order = compare(self.entry.order, other.entry.order)
        return order < 0 if order else self.number < other.number


@cython.final
cdef class Merge:
    """A merge of sorted runs. _core.pyi documents its interface."""

    cdef readonly bint is_in_group
    cdef readonly uint64_t groups
    cdef list heap
    cdef bint joins_groups
    cdef Bytes group  # the prefix that the orders of all keys in the current group share
    cdef object key  # the first key of the current group

    def __cinit__(self, runs, bint joins_groups=False):
        cdef Run run
        self.heap = []
        self.joins_groups = joins_groups
        self.group = Bytes()
        for number, blocks in enumerate(runs):
            run = Run(blocks, number)
            if run.advance():
                self.heap.append(run)
        for at in reversed(range(len(self.heap) // 2)):
            self.sift_down(at)

    cdef int sift_down(self, Py_ssize_t at) except -1:
        cdef list heap = self.heap
        cdef Py_ssize_t child = 2 * at + 1
        while child < len(heap):
            if child + 1 < len(heap) and (<Run>heap[child + 1]).is_before(<Run>heap[child]):
                child += 1
            if not (<Run>heap[child]).is_before(<Run>heap[at]):
                break
            heap[at], heap[child] = heap[child], heap[at]
            at = child
            child = 2 * child + 1
        return 0

    cdef inline Entry* top(self) noexcept:
        return &(<Run>self.heap[0]).entry

    cdef inline Span group_of(self, const Entry* entry) noexcept:
        return Span(entry.order.data, entry.group_bytes) if self.joins_groups else entry.order

    cdef int begin_group(self) except -1:
        cdef Span group = self.group_of(self.top()), key = self.top().key
        self.group.size = 0
        self.group.add(group.data, group.size)
        self.key = decode(&key, 0)
        self.is_in_group = True
        self.groups += 1
        return 0

    cdef int advance(self) except -1:
        if not (<Run>self.heap[0]).advance():
            self.heap[0] = self.heap[len(self.heap) - 1]
            self.heap.pop()
        self.sift_down(0)
        self.is_in_group = len(self.heap) > 0 and are_equal(
            self.group_of(self.top()), self.group.span()
        )
        return 0

    def take_groups(self, size_t limit_bytes):
        cdef list keys = [], lists = [], values
        cdef size_t size = 0, start
        while self.heap and size < limit_bytes:
            self.begin_group()
            values = []
            start = size
            while self.is_in_group and size - start < limit_bytes:
                decode_into(values, self.top().values, self.top().count)
                size += self.top().key.size + self.top().values.size
                self.advance()
            keys.append(self.key)
            lists.append(values)
        return keys, lists

    def take_rest(self):
        if not self.is_in_group:
            return None
        rest = copy_of(self.top().values), self.top().count
        self.advance()
        return rest

    def take_pairs(self, size_t limit_bytes):
        cdef list pairs = []
        cdef size_t size = 0
        cdef Span unread
        while self.heap and size < limit_bytes:
            if not self.is_in_group:
                self.begin_group()
            unread = self.top().values
            size += self.top().key.size + unread.size
            for _ in range(self.top().count):
                pairs.append((self.key, decode(&unread, 0)))
            if unread.size:
                raise CorruptBlock
            self.advance()
        return pairs

    def blocks(self, size_t block_bytes):
        cdef BlockWriter writer = BlockWriter(block_bytes, True)
        while self.heap:
            if writer.has_room(self.top()):
                writer.add(self.top())
                self.advance()
            else:
                yield writer.finish()
        if writer.records:
            yield writer.finish()
