"""Converts a folder of gzip files to xz with external programs; a rerun converts only changes.

    python examples/convert_folder.py logs/ packed/
    python examples/convert_folder.py logs/ /packed --cluster cluster.ini

Input: a folder with files *.gz, at any depth. Output: the same tree with files *.xz.

A file on which a program fails or hangs is left out, and named. For ffmpeg or ImageMagick, change
the glob and `convert`.
"""

import argparse
import subprocess
from pathlib import Path

from mapreduce import Dataset


def convert(item: tuple[str, Path]) -> tuple[Path, Path]:
    name, path = item  # the path is the task's own copy, so the programs may replace it
    subprocess.run(["gzip", "--decompress", path], check=True)
    subprocess.run(["xz", path.with_suffix("")], check=True)
    return Path(name).with_suffix(".xz"), path.with_suffix(".xz")


def main() -> None:
    parser = argparse.ArgumentParser(description="Convert a folder of gzip files to xz.")
    parser.add_argument("source", help="a folder")
    parser.add_argument("target", help="a folder; on a cluster, a path in its store")
    parser.add_argument("--cluster", help="the configuration of a cluster to run on")
    args = parser.parse_args()
    packed = Dataset.read(Path(args.source, "**/*.gz"), format="files").map(convert)
    result = packed.write(
        args.target,
        format="files",
        overwrite=True,
        reuse=True,
        task_per_file=True,
        time_limit_s=600,
        skip_bad_records=1,
        cluster=args.cluster,
    )
    tasks = result.summary["steps"][0]["map"]
    print(f"{len(result)} files; {tasks['tasks'] - tasks.get('reused', 0)} new or changed inputs")


if __name__ == "__main__":
    main()
