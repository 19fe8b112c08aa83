"""Each city's readings, the warmest first: a secondary sort with Hadoop's classes.

    mapreduce run examples/hadoop_secondary_sort.py 'readings/*.csv' -o out/

Input: lines `city,number`; a line without a number is a header. Output: `city TAB number number
...`. The key has the city and the number; the partitioner and the grouping comparator use only the
city. So the values arrive sorted, and are never all in memory. (White, "Hadoop: The Definitive
Guide", chapter 9, "Secondary Sort".)
"""

from dataclasses import dataclass
from zlib import crc32

from mapreduce.hadoop import (
    DoubleWritable,
    Job,
    Mapper,
    Partitioner,
    Reducer,
    Text,
    WritableComparable,
    WritableComparator,
)


@dataclass
class Reading(WritableComparable):
    city: Text
    celsius: DoubleWritable

    def compare_to(self, other):
        """Order readings by city, then by descending temperature."""
        if self.city != other.city:
            return -1 if self.city < other.city else 1
        return (self.celsius < other.celsius) - (other.celsius < self.celsius)


class CityPartitioner(Partitioner):
    def get_partition(self, key, value, num_partitions):
        return crc32(key.city.get().encode()) % num_partitions


class CityComparator(WritableComparator):
    def compare(self, one, other):
        return one.city.compare_to(other.city)


class ReadingMapper(Mapper):
    def map(self, key, value, context):
        city, _, celsius = str(value).partition(",")
        try:
            number = DoubleWritable(float(celsius))
        except ValueError:
            context.get_counter("readings", "headers").increment()
            return
        context.write(Reading(Text(city), number), number)


class WarmestFirst(Reducer):
    def reduce(self, key, values, context):
        context.write(key.city, Text(" ".join(str(value) for value in values)))


def secondary_sort(**where):
    job = Job.get_instance(name="secondary sort", **where)
    job.set_mapper_class(ReadingMapper)
    job.set_partitioner_class(CityPartitioner)
    job.set_grouping_comparator_class(CityComparator)
    job.set_reducer_class(WarmestFirst)
    job.set_map_output_key_class(Reading)
    job.set_map_output_value_class(DoubleWritable)
    job.set_output_key_class(Text)
    job.set_output_value_class(Text)
    return job


def job(reducers: int = 1):
    hadoop_job = secondary_sort()
    hadoop_job.set_num_reduce_tasks(reducers)
    return hadoop_job.to_job()
