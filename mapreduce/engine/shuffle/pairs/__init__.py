"""The shuffle of pairs. It has two paths, with the same results:

                 map side           reduce side
    on bytes     `ByteBuffer`       `ByteGroups`      the compiled core
    on objects   `ObjectBuffer`     `ObjectGroups`    plain Python

A task begins on bytes if it has the core. At the first pair that the core refuses, it hands all
that it holds to the other path. Both paths encode values in the same way, and each
reads the blocks of both.
"""
