# A short queue of encoded pairs that are waiting to be added to the key table.
#
# Adding a pair takes three random memory reads: its slot, its key, and the key's last chunk. Each
# read takes as long as the mapper needs to produce a pair. Queueing several pairs lets the CPU
# prefetch their memory in parallel.

cdef enum:
    QUEUE_PAIRS = 32
    QUEUE_BYTES = 16 << 10


cdef struct Waiting:
    uint32_t hash
    uint32_t start, rank_bytes, values_bytes  # `Queue.data` has the rank at `start`, then values
    uint32_t count  # number of values, or 0 for one repeat of `Buffer.first`
    uint32_t key_bytes  # size of the encoded key, which follows the values if it is known


@cython.final
cdef class Queue:
    cdef Waiting waiting[QUEUE_PAIRS]
    cdef list keys  # need no copying, because keys that have a rank are immutable
    cdef Bytes data
    cdef size_t size

    def __cinit__(self):
        self.keys = [None] * QUEUE_PAIRS
        self.data = Bytes()

    cdef inline bint add(self, KeyTable table, key, Span values, size_t count) except -1:
        """Queue a key with its encoded values. The queue must not be full.

        Return False if the key has no rank, or if its rank is too large.
        """
        cdef size_t start = self.data.size
        if not add_rank(self.data, key, table.classes) or self.data.size > MAX_ITEM_BYTES:
            self.data.size = start
            return False
        if table.descending:
            invert(self.data, start)
        cdef size_t rank_bytes = self.data.size - start
        cdef uint32_t hashed = hash_of(self.data, start)
        prefetch(table.slot(hashed))
        if count:
            self.data.add(values.data, values.size)
        self.waiting[self.size] = Waiting(hashed, start, rank_bytes, values.size, count, 0)
        self.keys[self.size] = key
        self.size += 1
        return True

    cdef inline Key* find_at_once(self, KeyTable table, key) except? NULL:
        """Return `table.find` for a key without leaving it in the queue, which must be empty."""
        if not self.add(table, key, Span(NULL, 0), 0):
            return NULL
        self.size = self.data.size = 0
        return table.find(key, self.rank(0), self.waiting[0].hash, self.encoded_key(0))

    cdef inline int add_encoded_key(self, Span encoded) except -1:
        """Keep the encoding of the last key, which has values, so that it is not encoded again."""
        if encoded.size <= MAX_ITEM_BYTES:
            self.data.add(encoded.data, encoded.size)
            self.waiting[self.size - 1].key_bytes = encoded.size
        return 0

    cdef inline bint is_full(self) noexcept:
        return self.size == QUEUE_PAIRS or self.data.size > QUEUE_BYTES

    cdef inline Span rank(self, size_t index) noexcept:
        return Span(self.data.data + self.waiting[index].start, self.waiting[index].rank_bytes)

    cdef inline Span values(self, size_t index) noexcept:
        cdef Span rank = self.rank(index)
        return Span(rank.data + rank.size, self.waiting[index].values_bytes)

    cdef inline Span encoded_key(self, size_t index) noexcept:
        if not self.waiting[index].key_bytes:
            return Span(NULL, 0)
        cdef Span values = self.values(index)
        return Span(values.data + values.size, self.waiting[index].key_bytes)

    cdef void prefetch_keys(self, KeyTable table, Bytes chunks) noexcept:
        cdef Key* likely[QUEUE_PAIRS]
        for i in range(self.size):
            likely[i] = table.likely_key(self.waiting[i].hash)
            if likely[i] != NULL:
                prefetch(likely[i])
                prefetch(<uint8_t*>(likely[i] + 1) + self.waiting[i].rank_bytes)
        for i in range(self.size):
            if likely[i] != NULL and self.waiting[i].count:
                prefetch(chunk_at(chunks, likely[i].last_chunk))
