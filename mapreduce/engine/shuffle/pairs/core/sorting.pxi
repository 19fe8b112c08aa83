# The memory layout of a buffer's keys, and a most-significant-byte radix sort for them.

cdef struct Key:
    # A key's header, followed in memory by its *order* (the bytes to sort by) and its encoding.
    #
    #     order = [rank of group_key] [rank of sort_key, tie break] rank of the key
    uint32_t order_bytes
    uint32_t group_bytes  # length of the prefix of the order that all keys of a group share
    uint32_t rank_bytes
    uint32_t encoded_bytes
    uint32_t first_chunk, last_chunk  # offsets in `UNIT`s, or 0 if the key has no chunks
    uint64_t repeats  # how many repeats of `Buffer.first` precede the values in the chunks


cdef struct Item:
    # A small record that is sorted in place of a key. Most comparisons need only its prefix.
    uint64_t prefix  # the eight bytes of the key's order that the sort has reached
    uint32_t key  # offset of the `Key` in `UNIT`s
    uint32_t partition


cdef enum:
    UNIT = 8  # offsets of keys and chunks are in units of this many bytes, to fit into 32 bits
    FEW_ITEMS = 24  # up to this many items, insertion sort is faster than radix sort


cdef inline Key* key_at(uint8_t* keys, uint32_t offset) noexcept:
    return <Key*>(keys + <size_t>offset * UNIT)


cdef inline Span order_of(const Key* key) noexcept:
    return Span(<const uint8_t*>(key + 1), key.order_bytes)


cdef inline Span rank_in(const Key* key) noexcept:
    return Span(<const uint8_t*>(key + 1) + key.order_bytes - key.rank_bytes, key.rank_bytes)


cdef inline Span encoding_of(const Key* key) noexcept:
    return Span(<const uint8_t*>(key + 1) + key.order_bytes, key.encoded_bytes)


cdef inline uint64_t prefix_of(Span span, size_t start) noexcept:
    """Return the eight bytes at `start` as a big-endian number, padded with zeros."""
    cdef uint64_t prefix = 0
    for i in range(start, start + 8):
        prefix = prefix << 8 | (span.data[i] if i < span.size else 0)
    return prefix


cdef int sort_items(Item* items, Item* spare, size_t count, size_t depth, uint8_t* keys) except -1:
    """Sort items whose orders are distinct, but share their first `depth` bytes.

    `spare` is scratch space for `count` items. The largest bucket is sorted by the loop instead
    of by recursion, so calls nest at most log2(count) deep.
    """
    cdef uint32_t ends[256]
    cdef size_t start, size, largest_start, largest
    while count > FEW_ITEMS:
        if count > PAUSE_ITEMS:
            pause()
        if depth and depth % 8 == 0:
            for i in range(count):
                items[i].prefix = prefix_of(order_of(key_at(keys, items[i].key)), depth)
        distribute(items, spare, count, 56 - 8 * (depth % 8), ends)
        depth += 1
        start = largest_start = largest = 0
        for byte in range(256):
            size = ends[byte] - start
            if size > largest:
                # Defer this bucket, and sort the previously largest bucket now.
                start, size, largest_start, largest = largest_start, largest, start, size
            if size > 1:
                sort_items(items + start, spare, size, depth, keys)
            start = ends[byte]
        items = items + largest_start
        count = largest
    insertion_sort(items, count, keys)
    return 0


cdef void distribute(Item* items, Item* spare, size_t count, int shift, uint32_t* ends) noexcept:
    """Sort items by one byte of their prefixes, and store each bucket's end index in `ends`."""
    cdef uint32_t start = 0
    cdef uint8_t byte
    memset(ends, 0, 256 * sizeof(uint32_t))
    for i in range(count):
        ends[items[i].prefix >> shift & 0xFF] += 1
    for i in range(256):
        start, ends[i] = start + ends[i], start
    for i in range(count):
        byte = items[i].prefix >> shift
        spare[ends[byte]] = items[i]
        ends[byte] += 1
    memcpy(items, spare, count * sizeof(Item))


cdef void insertion_sort(Item* items, size_t count, uint8_t* keys) noexcept:
    cdef Item item
    cdef size_t at
    for i in range(1, count):
        item = items[i]
        at = i
        while at and is_before(item, items[at - 1], keys):
            items[at] = items[at - 1]
            at -= 1
        items[at] = item


cdef inline bint is_before(Item one, Item other, uint8_t* keys) noexcept:
    if one.prefix != other.prefix:
        return one.prefix < other.prefix
    return compare(order_of(key_at(keys, one.key)), order_of(key_at(keys, other.key))) < 0


cdef list partition_items(Item* items, Item* spare, size_t count, size_t partitions):
    """Sort items stably by partition, and return each partition's end index."""
    cdef Bytes memory = Bytes()
    cdef uint32_t* ends = <uint32_t*>memory.extend(partitions * sizeof(uint32_t))
    cdef uint32_t start = 0
    memset(ends, 0, memory.size)
    for i in range(count):
        ends[items[i].partition] += 1
    for i in range(partitions):
        start, ends[i] = start + ends[i], start
    for i in range(count):
        spare[ends[items[i].partition]] = items[i]
        ends[items[i].partition] += 1
    memcpy(items, spare, count * sizeof(Item))
    return [ends[i] for i in range(partitions)]
