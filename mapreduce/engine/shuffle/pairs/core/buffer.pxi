# The buffer of a map or reduce task: a table of keys, each with chunks of encoded values.

cdef enum:
    NUMBER_BYTES = 40  # estimated memory of a number in `Buffer.folded`, with its list slot
    LIST_VALUES = 4096  # if a key has more values than this, they are decoded lazily
    LIST_BYTES = 1 << 20  # values are also decoded lazily if copies of `first` exceed this size
    QUEUE_GROWTH = 1 << 20  # upper bound on what a partly filled queue adds to keys and chunks


cdef class Buffer:
    """A buffer of encoded pairs, grouped by key. _core.pyi documents its interface."""

    cdef readonly uint64_t records
    cdef readonly bint is_uniform, has_refused
    cdef KeyTable table
    cdef Queue queue
    cdef Bytes chunks
    cdef readonly object first  # the first value added if it is immutable, or else NOTHING
    cdef object last  # the value in `encoded_last` if it is known to be immutable, or NOTHING
    cdef object singleton  # what `encoded_first` decodes to if always the same object, or NOTHING
    cdef Bytes encoded_first, encoded_last
    cdef object fold
    cdef bint is_sum, is_exact
    cdef list folded  # with a `fold`, the value of each key; `Key.repeats` is its index plus 1
    cdef bint folds_objects
    cdef readonly object sizes
    cdef readonly uint64_t until_measured
    cdef uint64_t object_bytes  # a copy of `sizes.size`

    def __cinit__(self):
        self.table = KeyTable(PLAIN_ORDER, 1)
        self.chunks = no_chunks()
        self.folded = []
        self.queue = Queue()
        self.first = self.last = self.singleton = NOTHING
        self.encoded_first = Bytes()
        self.encoded_last = Bytes()

    def __init__(self, ordering, size_t partitions=1, fold=None, is_sum=False, is_exact=False):
        self.table = KeyTable(ordering, partitions)
        self.fold = fold
        self.is_sum = is_sum
        self.is_exact = is_exact
        self.clear()

    def clear(self):
        self.table.clear()
        self.chunks = no_chunks()
        self.folded = []
        self.first = self.last = self.singleton = NOTHING
        self.sizes = FoldedSizes()
        self.until_measured = FoldedSizes.FIRST_INTERVAL
        self.records = self.object_bytes = 0
        self.is_uniform = self.fold is None

    def __len__(self):
        return self.table.count

    @property
    def held_bytes(self):
        return self.size()

    @cython.final
    cdef inline uint64_t size(self) except? 0:
        cdef uint64_t folded_bytes = (NUMBER_BYTES + self.object_bytes) * len(self.folded)
        return self.table.held_bytes() + self.chunks.size + folded_bytes

    # Adding pairs --------------------------------------------------------------------------------

    def gather(self, pairs, uint64_t limit_bytes):
        if self.folds_objects:
            return self.fold_each(pairs, limit_bytes)
        cdef uint64_t taken = 0, room = self.room(limit_bytes)
        cdef bint was_uniform = self.is_uniform
        for pair in pairs:
            if type(pair) is tuple and len(<tuple>pair) == 2:
                key, value = <tuple>pair
            elif is_pair(pair):
                key, value = pair
            else:
                return self.refuse(pair, pairs)
            if not self.encode_value(value) or not self.queue.add(
                self.table, key, self.encoded_last.span(), 0 if self.is_uniform else 1
            ):
                return self.refuse(pair, pairs)
            if self.queue.is_full() or self.queue.data.size > room or was_uniform > self.is_uniform:
                left = self.flush()
                room = self.room(limit_bytes)
                was_uniform = self.is_uniform
                if self.has_refused:
                    return chain(left, pairs)
                if self.size() > limit_bytes:
                    return pairs
            taken += 1
            if taken % PAUSE_ITEMS == 0:
                pause()
        left = self.flush()
        return iter(left) if self.has_refused else None

    def load(self, block):
        cdef BlockReader reader = BlockReader(*block)
        cdef Entry entry
        self.is_uniform = False
        while reader.has_entry() and not self.has_refused:
            reader.read_values(&entry)
            entry.key = reader.keys
            if not self.queue.add(self.table, decode(&reader.keys, 0), entry.values, entry.count):
                self.refuse(None, ())
                break
            self.queue.add_encoded_key(Span(entry.key.data, entry.key.size - reader.keys.size))
            if self.queue.is_full():
                self.flush()
        self.flush()

    cdef uint64_t room(self, uint64_t limit_bytes) except? 0:
        """Return how many bytes may be queued before the memory limit must be checked again."""
        cdef KeyTable table = self.table
        cdef uint64_t size = self.size()
        if self.is_exact:
            if table.sort_key is not None or table.group_key is not None:
                return 0  # check after each pair, as these functions' results may have any size
            size += QUEUE_GROWTH
            if 2 * (table.count + QUEUE_PAIRS) > table.mask:
                size += table.slots.size  # the queued keys may make the hash table double
        return limit_bytes - min(limit_bytes, size)

    cdef refuse(self, pair, pairs):
        """Set `has_refused`, and return all pairs that were not added, in their order."""
        left = self.flush()
        self.has_refused = True
        return chain(left, (pair,), pairs)

    @cython.final
    cdef inline bint encode_value(self, value) except -1:
        """Encode a value into `encoded_last`. Return False if the buffer can't store it."""
        if value is self.last:  # a mapper often emits one object with many keys
            return True
        self.last = NOTHING
        cdef int encoding = encode(self.encoded_last, value)
        if encoding == REFUSED or (self.fold is not None and not is_small_number(value)):
            return False
        cdef bint is_first = self.records == 0 and self.queue.size == 0
        if encoding == PLAIN or (is_first and snapshot(value) is value):
            self.last = value
        if is_first:
            self.first = self.last
            self.encoded_first.size = 0
            self.encoded_first.add(self.encoded_last.data, self.encoded_last.size)
            self.singleton = singleton_of(copy_of(self.encoded_first.span()), NOTHING)
        if self.is_uniform and value is not self.first:
            self.is_uniform = self.singleton is not NOTHING and are_equal(
                self.encoded_last.span(), self.encoded_first.span()
            )
        return True

    cdef list flush(self):
        """Move the queued pairs into the table, and return those left over after a refusal."""
        cdef Queue queue = self.queue
        cdef size_t size = queue.size, index = 0
        cdef list left = []
        queue.prefetch_keys(self.table, self.chunks)
        queue.size = queue.data.size = 0  # reset first, because user code may raise below
        while index < size and not self.has_refused and self.add(queue, index):
            index += 1
        for index in range(index, size):
            self.has_refused = True
            values = [] if queue.waiting[index].count else [self.first]
            if not values:
                decode_into(values, queue.values(index), queue.waiting[index].count)
            left.extend(zip(repeat(queue.keys[index]), values))
        return left

    @cython.final
    cdef inline bint add(self, Queue queue, size_t index) except -1:
        cdef Waiting* waiting = &queue.waiting[index]
        cdef Key* key = self.table.find(
            queue.keys[index], queue.rank(index), waiting.hash, queue.encoded_key(index)
        )
        if key == NULL:
            return False
        if self.fold is not None:
            self.add_folded(key, queue.keys[index], queue.values(index))
        elif waiting.count:
            append(self.chunks, key, queue.values(index), waiting.count)
        else:
            key.repeats += 1
        self.records += waiting.count or 1
        return True

    cdef int add_folded(self, Key* key, original, Span encoded) except -1:
        value = decode(&encoded, 0)
        if not key.repeats:
            self.folded.append(value)
            key.repeats = len(self.folded)
            return 0
        held = self.folded[key.repeats - 1]
        try:
            result = held + value if self.is_sum else self.fold(held, value)
        except Exception as error:
            raise fold_failed(self.fold, error, original, held, value, is_late=True)
        if not is_small_number(result):
            result = snapshot(result)
            self.until_measured -= needs_measuring(result) and not self.is_sum
            self.has_refused = True
        self.folded[key.repeats - 1] = result
        return 0

    # Folding objects -----------------------------------------------------------------------------

    def fold_objects(self):
        if self.fold is None:
            raise ValueError("the buffer has no fold")
        self.folds_objects = True
        self.has_refused = False

    cdef fold_each(self, pairs, uint64_t limit_bytes):
        """Fold each pair before reading the next, by the rules of ../folding_buffer.py.

        Pairs can't wait in the queue, because the mapper may change a value, and because an error
        of `fold` must be attributed to the current input record.
        """
        cdef Key* found
        for pair in pairs:
            if not ((type(pair) is tuple and len(<tuple>pair) == 2) or is_pair(pair)):
                return self.refuse(pair, pairs)
            key, value = pair
            found = self.queue.find_at_once(self.table, key)
            if found == NULL:
                return self.refuse(pair, pairs)
            if not found.repeats:
                self.folded.append(NOTHING)
                found.repeats = len(self.folded)
            self.records += 1
            self.fold_object(found.repeats - 1, key, value, limit_bytes)
            if self.size() > limit_bytes:
                return pairs
            if self.records % PAUSE_ITEMS == 0:
                pause()
        return None

    cdef int fold_object(self, size_t index, key, value, uint64_t limit_bytes) except -1:
        held = self.folded[index]
        try:
            if self.is_sum and is_number(held) and is_number(value):
                self.folded[index] = held + value
                return 0
            value = snapshot(value)
            result = value if held is NOTHING else self.fold(held, value)
        except Exception as error:
            raise fold_failed(self.fold, error, key, held, value)
        self.folded[index] = result if result is held or result is value else snapshot(result)
        self.until_measured -= needs_measuring(result)
        if not self.until_measured:
            self.until_measured = self.sizes.measure(result, limit_bytes)
            self.object_bytes = self.sizes.size
        return 0

    # Keys and values as objects ------------------------------------------------------------------

    cdef Key* checked_key(self, size_t index) except NULL:
        if index >= self.table.count:
            raise IndexError(index)
        return self.table.key(index)

    def key(self, size_t index):
        return self.key_of(index)

    def values(self, size_t index, bint shares_first=False):
        return self.values_of(index, self.first if shares_first else self.singleton)

    def stored(self, size_t index):
        cdef Key* key = self.checked_key(index)
        cdef Chunk* chunk = chunk_at(self.chunks, key.first_chunk)
        cdef list chunks = []
        while chunk != NULL:
            chunks.append((copy_of(values_in(chunk)), chunk.count, chunk.capacity))
            chunk = chunk_at(self.chunks, chunk.next)
        return key.repeats, chunks

    cdef key_of(self, size_t index):
        cdef Span encoded = encoding_of(self.checked_key(index))
        return decode(&encoded, 0)

    cdef values_of(self, size_t index, shared):
        """Return a key's values, as a list or as `ManyValues`.

        Each repeat of `first` is the object `shared`, or a decoded copy if `shared` is NOTHING.
        """
        cdef Key* key = self.checked_key(index)
        if self.fold is not None:
            return [self.folded[key.repeats - 1]]
        cdef uint64_t copied = key.repeats if shared is NOTHING else 0
        if self.count(key) > LIST_VALUES or copied * self.encoded_first.size > LIST_BYTES:
            return self.many_values(key, shared)
        cdef list values = [shared] * <Py_ssize_t>(key.repeats - copied)
        for _ in range(copied):
            decode_into(values, self.encoded_first.span(), 1)
        cdef Chunk* chunk = chunk_at(self.chunks, key.first_chunk)
        while chunk != NULL:
            decode_into(values, values_in(chunk), chunk.count)
            chunk = chunk_at(self.chunks, chunk.next)
        return values

    cdef many_values(self, const Key* key, shared):
        cdef list parts = []
        cdef Chunk* chunk = chunk_at(self.chunks, key.first_chunk)
        while chunk != NULL:
            parts.append((copy_of(values_in(chunk)), chunk.count))
            chunk = chunk_at(self.chunks, chunk.next)
        if key.repeats and shared is NOTHING:
            counted = partial(copies, copy_of(self.encoded_first.span()), key.repeats)
        else:
            counted = partial(repeat, shared, key.repeats)
        return ManyValues(counted, parts, self.count(key))

    cdef uint64_t count(self, const Key* key) noexcept:
        cdef uint64_t count = key.repeats
        cdef Chunk* chunk = chunk_at(self.chunks, key.first_chunk)
        while chunk != NULL:
            count += chunk.count
            chunk = chunk_at(self.chunks, chunk.next)
        return count

    def combine(self, function, uint64_t least):
        cdef Bytes chunks = no_chunks()
        cdef Key* key
        cdef uint64_t before = 0, after = 0, count
        self.last = NOTHING
        self.is_uniform = False
        for index in range(self.table.count):
            key = self.table.key(index)
            count = self.count(key)
            if count >= least:
                original = self.key_of(index)
                values = self.values_of(index, self.singleton)
                results = function(original, values)
                if results is not values:
                    before += count
                    after += self.replace_values(chunks, key, original, results)
                    continue
            self.move_values(chunks, key)
        self.chunks = chunks
        return before, after

    cdef Py_ssize_t replace_values(self, Bytes chunks, Key* key, original, values) except -1:
        key.repeats = key.first_chunk = key.last_chunk = 0
        for value in values:
            if encode(self.encoded_last, value) == REFUSED:
                raise unpicklable(original, value)
            append(chunks, key, self.encoded_last.span(), 1)
        return len(values)

    cdef int move_values(self, Bytes chunks, Key* key) except -1:
        cdef Chunk* chunk = chunk_at(self.chunks, key.first_chunk)
        key.first_chunk = key.last_chunk = 0
        while chunk != NULL:
            append(chunks, key, values_in(chunk), chunk.count)
            chunk = chunk_at(self.chunks, chunk.next)
        return 0

    # Writing blocks ------------------------------------------------------------------------------

    def assign(self, size_t start, partitions):
        for partition in partitions:
            self.checked_key(start)
            self.table.item(start).partition = partition
            start += 1

    def sort(self, size_t partitions=1):
        return self.table.sort(partitions)

    def blocks(self, size_t start, size_t stop, size_t block_bytes, bint has_orders=False):
        cdef BlockWriter writer = BlockWriter(block_bytes, has_orders)
        cdef Bytes scratch = Bytes()
        cdef Entry entry
        cdef Key* key
        cdef uint64_t repeats
        cdef uint32_t chunk
        cdef size_t index
        cdef bint is_first
        for index in range(start, stop):
            key = self.checked_key(index)
            # Keys are stored in order of arrival, so reading them sorted would miss the CPU cache.
            if index + 16 < self.table.count:
                prefetch(self.table.key(index + 16))
                prefetch(chunk_at(self.chunks, self.table.key(index + 8).first_chunk))
            entry.key = encoding_of(key)
            entry.order = order_of(key)
            entry.group_bytes = key.group_bytes
            repeats = key.repeats
            chunk = key.first_chunk
            is_first = True
            while repeats or chunk:
                if self.fold is not None:
                    self.encode_folded(scratch, index, self.folded[repeats - 1])
                    entry.values = scratch.span()
                    entry.count = 1
                    repeats = 0
                elif repeats:
                    entry.count = self.write_repeats(scratch, repeats)
                    entry.values = scratch.span()
                    repeats -= entry.count
                else:
                    entry.values = values_in(chunk_at(self.chunks, chunk))
                    entry.count = chunk_at(self.chunks, chunk).count
                    chunk = chunk_at(self.chunks, chunk).next
                if not writer.has_room(&entry):
                    yield writer.finish()
                if is_first:
                    writer.add(&entry)
                else:
                    writer.add_more(&entry)
                is_first = False
        if writer.records:
            yield writer.finish()

    cdef int encode_folded(self, Bytes out, size_t index, value) except -1:
        if encode(out, value) != REFUSED:
            return 0
        code = code_of(value)  # a value over `MAX_ITEM_BYTES` may fit into a compressed block
        if not code:
            raise unpicklable(self.key_of(index), value)
        out.size = 0
        return add_bytes(out, code)

    cdef size_t write_repeats(self, Bytes out, uint64_t repeats) except 0:
        """Fill `out` with up to a chunk of copies of the first value, and return their number."""
        cdef size_t count = min(repeats, CHUNK_BYTES // self.encoded_first.size or 1)
        out.size = 0
        for _ in range(count):
            out.add(self.encoded_first.data, self.encoded_first.size)
        return count


cdef inline bint is_small_number(value) except -1:
    """Return whether a value is a float, a bool, or an int that fits into 64 bits."""
    cdef int overflow = 0
    if type(value) is int:
        PyLong_AsLongLongAndOverflow(value, &overflow)
    return is_number(value) and not overflow


cdef inline bint needs_measuring(result) except -1:
    """Return whether a result of a fold may take more memory than `NUMBER_BYTES`."""
    return not is_number(result) or (type(result) is int and result.bit_length() > 128)


@cython.final
cdef class ManyValues:
    """An iterable over a key's values that decodes one chunk at a time."""

    cdef object counted, chunks, count

    def __cinit__(self, counted, chunks, count):
        self.counted = counted
        self.chunks = chunks
        self.count = count

    def __len__(self):
        return self.count

    def __iter__(self):
        return chain(self.counted(), chain.from_iterable(starmap(decoded, self.chunks)))
