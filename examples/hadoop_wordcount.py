"""Counts words, with Hadoop's classes: the program of Hadoop's MapReduce tutorial.

    mapreduce run examples/hadoop_wordcount.py book.txt -o out/

Or run it as a program: `python examples/hadoop_wordcount.py book.txt out`, with a cluster.ini as
third argument to use that cluster. Input: lines of text. Output: `word TAB count`. See
docs/guides/hadoop.md.
"""

import sys

from mapreduce.hadoop import IntWritable, Job, Mapper, Reducer, Text


class TokenizerMapper(Mapper):
    def setup(self, context):
        self.word = Text()
        self.one = IntWritable(1)

    def map(self, key, value, context):
        for token in str(value).split():
            self.word.set(token)
            context.write(self.word, self.one)


class IntSumReducer(Reducer):
    def reduce(self, key, values, context):
        context.write(key, IntWritable(sum(value.get() for value in values)))


def word_count(**where):
    job = Job.get_instance(name="word count", **where)
    job.set_mapper_class(TokenizerMapper)
    job.set_combiner_class(IntSumReducer)
    job.set_reducer_class(IntSumReducer)
    job.set_output_key_class(Text)
    job.set_output_value_class(IntWritable)
    return job


def job():
    return word_count().to_job()


def main(source, output, cluster=None):
    hadoop_job = word_count(runner="cluster", cluster=cluster) if cluster else word_count()
    hadoop_job.add_input_path(source)
    hadoop_job.set_output_path(output)
    return 0 if hadoop_job.wait_for_completion(verbose=True) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
