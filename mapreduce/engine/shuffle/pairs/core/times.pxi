# The encodings, ranks and hashed forms of dates and datetimes.
#
# ../../codes.py defines the opcodes around a value's *state*, which is that of its pickle:
#
#     day   = year(2) month(1) day(1)                 big-endian; 80 is added to the month of a fold
#     clock = hour(1) minute(1) second(1) microsecond(3)

cdef bytes date_head = DATE_HEAD, datetime_head = DATETIME_HEAD
cdef bytes naive_tail = NAIVE_TAIL, utc_tail = UTC_TAIL
cdef object utc = UTC

cdef enum:
    FOLD = 0x80


cdef bint add_time(Bytes out, value) except -1:
    """Append an encoded date or datetime, or return False if its zone must be pickled."""
    if type(value) is date:
        add_bytes(out, date_head)
        add_day(out, value, 0)
        add_bytes(out, naive_tail)
        return True
    zone = datetime_tzinfo(value)
    if zone is not None and zone is not utc:
        return False
    add_bytes(out, datetime_head)
    add_day(out, value, FOLD if datetime_fold(value) else 0)
    out.add_byte(datetime_hour(value))
    out.add_byte(datetime_minute(value))
    out.add_byte(datetime_second(value))
    out.add_big_endian(datetime_microsecond(value), 3)
    add_bytes(out, naive_tail if zone is None else utc_tail)
    return True


cdef inline int add_day(Bytes out, day, int fold) except -1:
    return out.add_big_endian(date_year(day) << 16 | (fold | date_month(day)) << 8 | date_day(day), 4)


cdef decode_time(Span* unread):
    """Consume and return a date or datetime. Raise `CorruptBlock` if its encoding is invalid."""
    cdef bint is_date = skip_bytes(unread, date_head)
    if not (is_date or skip_bytes(unread, datetime_head)):
        raise CorruptBlock
    cdef const uint8_t* at = read(unread, 4 if is_date else 10)
    cdef bint is_naive = skip_bytes(unread, naive_tail)
    if not is_naive and (is_date or not skip_bytes(unread, utc_tail)):
        raise CorruptBlock
    cdef int year = at[0] << 8 | at[1]
    try:
        if is_date:
            return date_new(year, at[2], at[3])
        return datetime_new(
            year, at[2] & ~FOLD, at[3], at[4], at[5], at[6], at[7] << 16 | at[8] << 8 | at[9],
            None if is_naive else utc, at[2] >= FOLD,
        )
    except ValueError:
        raise CorruptBlock from None


cdef inline int64_t day_number(day) noexcept:
    """Count the days since 1 March of the year 0. A leap day is then the last day of its year."""
    cdef int64_t year = date_year(day) - (date_month(day) < 3)
    cdef int64_t month = (date_month(day) + 9) % 12
    cdef int64_t leap_days = year // 4 - year // 100 + year // 400
    return 365 * year + leap_days + (153 * month + 2) // 5 + date_day(day) - 1


cdef int64_t microseconds_of(moment, offset) noexcept:
    """Count the microseconds since `day_number` 0, in UTC unless `offset` is None."""
    cdef int64_t hours = 24 * day_number(moment) + datetime_hour(moment)
    cdef int64_t seconds = 60 * (60 * hours + datetime_minute(moment)) + datetime_second(moment)
    cdef int64_t rest = datetime_microsecond(moment)
    if offset is not None:
        seconds -= 86400 * timedelta_days(offset) + timedelta_seconds(offset)
        rest -= timedelta_microseconds(offset)
    return 1000000 * seconds + rest


cdef inline offset_of(moment):
    """Return a datetime's UTC offset, which the datetime has checked to be a timedelta, or None."""
    return None if datetime_tzinfo(moment) is None else moment.utcoffset()


cdef int add_written_date(Bytes out, day) except -1:
    """Append the bytes that `portable_hash.written` returns for a date."""
    cdef char text[32]
    cdef int size = snprintf(
        text, sizeof(text), "ddatetime.date(%d, %d, %d)",
        date_year(day), date_month(day), date_day(day),
    )
    return out.add(text, size)
