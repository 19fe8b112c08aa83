# A hash table that looks up keys by their ranks. A key's encoding, order and partition are computed
# once, when the key is added. ../footprint.py computes the table's size in Python.

cdef struct Slot:
    uint32_t hash
    uint32_t key  # offset of the `Key` in `UNIT`s, or 0 if the slot is free


cdef uint64_t SEED = <uint64_t><int64_t>hash("seed")  # random, unless PYTHONHASHSEED is set
cdef object NOTHING = object()


@cython.final
cdef class KeyTable:
    cdef Bytes keys  # for each key: a `Key` header, its order and its encoding
    cdef Bytes slots  # a `Slot` array with linear probing, at most half full
    cdef Bytes items  # an `Item` for each key, in order of arrival until `sort`
    cdef Bytes order, scratch  # work space for the key that is being added
    cdef size_t count, mask, partitions
    cdef object sort_key, group_key
    cdef object example  # the first result of `sort_key`, whose types later results must match
    cdef tuple directions  # `sort_key.reverse` if `sort_key` is a `RanksKeys`, or else None
    cdef list field_examples  # with `directions`, each field's first value that is not None
    cdef dict classes  # see `add_rank`; spilled runs are merged later, so `clear` keeps them
    cdef bint descending

    def __cinit__(self, ordering, size_t partitions):
        self.keys = Bytes()
        self.items = Bytes()
        self.order = Bytes()
        self.scratch = Bytes()
        self.sort_key = ordering.sort_key
        self.group_key = ordering.group_key
        self.descending = ordering.descending
        self.partitions = partitions
        self.example = NOTHING
        if isinstance(self.sort_key, RanksKeys):
            self.directions = tuple(self.sort_key.reverse)
            self.field_examples = [None] * len(self.directions)
        self.classes = {}
        self.clear()

    cdef int clear(self) except -1:
        self.keys.size = self.items.size = self.count = 0
        self.keys.extend(UNIT)  # reserve offset 0, which marks a free slot
        self.slots = Bytes()
        return self.resize(4)

    cdef inline size_t held_bytes(self) noexcept:
        return self.keys.size + self.slots.size + 2 * self.items.size  # sorting copies the items

    cdef inline Item* item(self, size_t index) noexcept:
        return <Item*>self.items.data + index

    cdef inline Key* key(self, size_t index) noexcept:
        return key_at(self.keys.data, self.item(index).key)

    cdef inline Slot* slot(self, size_t at) noexcept:
        return <Slot*>self.slots.data + (at & self.mask)

    cdef inline Key* likely_key(self, uint32_t hashed) noexcept:
        """Return the first key with this hash, or NULL, without reading any key's memory."""
        cdef size_t at = hashed
        while self.slot(at).key and self.slot(at).hash != hashed:
            at += 1
        return key_at(self.keys.data, self.slot(at).key) if self.slot(at).key else NULL

    cdef inline Key* find(self, key, Span rank, uint32_t hashed, Span encoded) except? NULL:
        """Return a key's header, adding the key if it is new, or NULL if it is unsupported.

        `encoded` is the key's encoding if that is known, and else empty. The pointer is valid until
        the next call.
        """
        cdef size_t at = hashed
        cdef Key* found
        while self.slot(at).key:
            found = key_at(self.keys.data, self.slot(at).key)
            if self.slot(at).hash == hashed and are_equal(rank_in(found), rank):
                return found
            at += 1
        cdef uint32_t offset = self.keys.size // UNIT
        if not self.add(key, rank, encoded):
            return NULL
        self.slot(at)[0] = Slot(hashed, offset)
        if 2 * self.count > self.mask:
            self.resize(2 * (self.mask + 1))
        return key_at(self.keys.data, offset)

    cdef bint add(self, key, Span rank, Span encoded) except -1:
        cdef Item item = Item(0, self.keys.size // UNIT, 0)
        cdef Key head = Key(0, 0, rank.size, 0, 0, 0, 0)
        group = key if self.group_key is None else call_for(self.group_key, key)
        self.order.size = 0
        if self.group_key is not None and not add_rank(self.order, group, self.classes):
            return False
        head.group_bytes = self.order.size
        if self.sort_key is not None and not self.add_sort_rank(key):
            return False
        if self.descending:
            invert(self.order, 0)
        self.order.add(rank.data, rank.size)
        if self.partitions > 1:
            self.scratch.size = 0
            add_written(self.scratch, group)
            item.partition = crc32(self.scratch.span()) % self.partitions
        if not encoded.size and encode(self.scratch, key) != REFUSED:
            encoded = self.scratch.span()
        if self.order.size > MAX_ITEM_BYTES or not 0 < encoded.size <= MAX_ITEM_BYTES:
            return False
        head.order_bytes = self.order.size
        head.encoded_bytes = encoded.size
        head.group_bytes = head.group_bytes or head.order_bytes
        item.prefix = prefix_of(self.order.span(), 0)
        self.keys.add(&head, sizeof(Key))
        self.keys.add(self.order.data, self.order.size)
        self.keys.add(encoded.data, encoded.size)
        self.keys.extend(-self.keys.size % UNIT)
        self.items.add(&item, sizeof(Item))
        self.count += 1
        return True

    cdef bint add_sort_rank(self, key) except -1:
        """Append the rank of `sort_key(key)` and a tie break to `order`, like `Ordering.rank`.

        Return False if the result has no rank, or if its types don't match those of `example`.
        """
        if self.directions is not None:
            return self.add_field_ranks(key)
        chosen = call_for(self.sort_key, key)
        if not add_rank(self.order, chosen, self.classes):
            return False
        if self.example is NOTHING:
            self.example = chosen
        self.scratch.size = 0
        add_written(self.scratch, key)
        add_escaped(self.order, type(key) is str, self.scratch.span())
        return are_alike(chosen, self.example)

    cdef bint add_field_ranks(self, key) except -1:
        """Append the rank of each field of a key to `order`, inverted if the field is descending.

        Return False if Python may refuse to compare the key, so that Python reports the error.
        """
        cdef size_t start
        if not is_tuple(key) or len(<tuple>key) != len(self.directions):
            return False
        for at in range(len(self.directions)):
            field = (<tuple>key)[at]
            if self.field_examples[at] is None:
                self.field_examples[at] = field
            if field is not None and not are_alike(field, self.field_examples[at]):
                return False
            start = self.order.size
            if not add_rank(self.order, field, self.classes):
                return False
            if self.directions[at]:
                invert(self.order, start)
        return True

    cdef int resize(self, size_t size) except -1:
        cdef Bytes memory = Bytes()
        cdef Slot* slots = <Slot*>memory.extend(size * sizeof(Slot))
        cdef Slot* old = <Slot*>self.slots.data
        cdef size_t at
        memset(slots, 0, memory.size)
        for i in range(self.slots.size // sizeof(Slot)):
            if old[i].key:
                at = old[i].hash & (size - 1)
                while slots[at].key:
                    at = (at + 1) & (size - 1)
                slots[at] = old[i]
        self.slots = memory
        self.mask = size - 1
        return 0

    cdef list sort(self, size_t partitions):
        """Sort the items by partition and order, and return each partition's end index."""
        cdef Bytes memory = Bytes()
        cdef Item* spare = <Item*>memory.extend(self.items.size)
        for i in range(self.count):
            if self.item(i).partition >= partitions:
                raise ValueError(f"partition {self.item(i).partition} is not below {partitions}")
        ends = partition_items(self.item(0), spare, self.count, partitions)
        cdef size_t start = 0, end
        for end in ends:
            pause()
            sort_items(self.item(start), spare, end - start, 0, self.keys.data)
            start = end
        return ends


cdef inline uint32_t hash_of(Bytes data, size_t start) except? 0:
    """Return the hash of the bytes from `start` to the end of `data`."""
    cdef uint64_t hashed = SEED, word
    cdef size_t i
    memset(data.extend(8), 0, 8)  # pad with zeros, because the loop reads eight bytes at a time
    data.size -= 8
    for i in range(start, data.size, 8):
        memcpy(&word, data.data + i, 8)
        hashed = (hashed ^ word) * 0x9E3779B97F4A7C15ULL
        hashed ^= hashed >> 32
    return hashed * 0x9E3779B97F4A7C15ULL >> 32
