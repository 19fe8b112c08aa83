# The encoded values of a key: a linked list of chunks. ../chunks.py has the same layout.

cdef struct Chunk:
    # In memory it is followed by `capacity` bytes, which begin with `count` values.
    uint32_t next  # 0 for the last chunk of a key
    uint32_t capacity, size, count


cdef enum:
    CHUNK_BYTES = 4096  # the capacity of a key's chunks doubles up to this


cdef inline Chunk* chunk_at(Bytes chunks, uint32_t offset) noexcept:
    return <Chunk*>(chunks.data + <size_t>offset * UNIT) if offset else NULL


cdef inline Span values_in(const Chunk* chunk) noexcept:
    return Span(<const uint8_t*>(chunk + 1), chunk.size)


cdef Bytes no_chunks():
    cdef Bytes chunks = Bytes()
    chunks.extend(UNIT)  # so that no chunk is at 0
    return chunks


cdef int append(Bytes chunks, Key* key, Span values, size_t count) except -1:
    """Add encoded values to those of a key."""
    cdef Chunk* chunk = chunk_at(chunks, key.last_chunk)
    cdef size_t capacity = values.size
    cdef uint32_t offset = chunks.size // UNIT
    if chunk == NULL or chunk.size + values.size > chunk.capacity:
        if chunk == NULL:
            key.first_chunk = offset
        else:
            chunk.next = offset
            capacity = max(capacity, min(2 * <size_t>chunk.capacity, <size_t>CHUNK_BYTES))
        capacity += -capacity % UNIT
        chunk = <Chunk*>chunks.extend(sizeof(Chunk) + capacity)
        chunk[0] = Chunk(0, capacity, 0, 0)
        key.last_chunk = offset
    memcpy(<uint8_t*>(chunk + 1) + chunk.size, values.data, values.size)
    chunk.size += values.size
    chunk.count += count
    return 0
