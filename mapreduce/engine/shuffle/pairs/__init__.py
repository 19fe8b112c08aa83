"""The shuffle for pairs. Read `collector` (map side) and `grouping` (reduce side) first.

It has two implementations, which give the same results:

                 map side           reduce side
    on bytes     `ByteBuffer`       `ByteGroups`      the compiled core
    on objects   `ObjectBuffer`     `ObjectGroups`    plain Python

A task starts with the compiled core if that is installed. At the first pair that the core
does not support, the task moves its buffered pairs to the Python implementation. Both encode
values in the same way, and each can read the other's blocks.

The two implementations may spill at different times, so a job's number of spills and its byte
counts can differ between them. The core needs twice each key's size, plus about 90 bytes. It calls
`sort_key` and `group_key` once for each distinct key, and again if the key reappears after a spill.
"""
