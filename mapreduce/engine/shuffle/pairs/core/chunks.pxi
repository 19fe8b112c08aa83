# A key's encoded values are stored in a linked list of chunks. ../chunks.py uses the same layout.

cdef struct Chunk:
    # A chunk's header. `capacity` bytes follow, of which the first `size` encode `count` values.
    uint32_t next  # offset of the key's next chunk in `UNIT`s, or 0 if this is the last
    uint32_t capacity, size, count


cdef enum:
    CHUNK_BYTES = 4096  # each new chunk of a key doubles in capacity, up to this size


cdef inline Chunk* chunk_at(Bytes chunks, uint32_t offset) noexcept:
    return <Chunk*>(chunks.data + <size_t>offset * UNIT) if offset else NULL


cdef inline Span values_in(const Chunk* chunk) noexcept:
    return Span(<const uint8_t*>(chunk + 1), chunk.size)


cdef Bytes no_chunks():
    cdef Bytes chunks = Bytes()
    chunks.extend(UNIT)  # reserve offset 0, which means "no chunk"
    return chunks


cdef int append(Bytes chunks, Key* key, Span values, size_t count) except -1:
    """Append `count` encoded values to a key's last chunk, or to a new chunk if they don't fit."""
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
