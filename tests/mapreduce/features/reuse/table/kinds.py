"""The rows of the table: the things that a task can depend on, and harmless changes.

In all strings, `«old|new»` marks the change. `<root>` is the project's folder, and
`<hidden NAME>` is an expression for a path in it that the search for mentioned files can't see.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from tests.mapreduce.features.reuse.table.places import (
    JOB_FILES,
    JOBS,
    LOCAL_RUNNERS,
    PROGRAMS,
    PYTHON,
    RUNNERS,
    SHELL,
)


class Kind(NamedTuple):
    """A dependency, and the code that makes a mapper's output depend on it."""

    value: str = "line"
    """A Python expression that the mapper outputs."""
    code: str = ""
    """The Python code above the mapper."""
    shell: str = "$line"
    """The equivalent of `value` in a shell script."""
    files: Mapping[str, str] = {}
    """Files to create. See `project.Project._create` for databases, libraries and the store."""
    variables: Mapping[str, str] = {}
    """The environment of the user's program and of the workers."""
    inputs: str = "in"
    options: str = ""
    """Arguments of `Job`."""
    flags: str = ""
    """The equivalent of `options` on the command line, which commands prefer."""
    places: Collection[str] = PYTHON
    runners: Collection[str] = RUNNERS
    """The places and runners to which the dependency applies."""
    is_reusable: bool = True
    cause: str = ""
    """What the job's summary must name as the reason for running tasks."""


ANYWHERE = PYTHON | SHELL
STARTERS = {"job file", "script", "shell executable"}
"""One place for each way to start a job. That suffices for changes outside the job's code."""
WORD = "«old|new»"

INPUTS_AND_OPTIONS = {
    "input file": Kind(files={"in/a.txt": WORD}, places=STARTERS, cause="a.txt"),
    "another job's output": Kind(files={"in/a.txt": WORD, "in/_SUCCESS": ""}, places=STARTERS),
    "input at a URL": Kind(files={"in/a.txt": WORD}, inputs="file://<root>/in", places=STARTERS),
    "input in the store": Kind(
        files={"store:/books/a.txt": WORD}, inputs="/books", places=STARTERS, runners={"cluster"}
    ),
    "key in the store": Kind(
        files={"store:book:a": WORD}, inputs="keys:book:", places=STARTERS, runners={"cluster"}
    ),
    "scan of the store": Kind(
        files={"store:book:a": WORD},
        inputs="scan:book:",
        places={"job file", "script"},
        runners={"cluster"},
        is_reusable=False,
    ),
    "Python list": Kind(inputs="", options=f"inputs=mapreduce.Items(['{WORD}'])", places=JOBS),
    "input format": Kind(
        files={"in/a.txt": "é"},
        options="input_format='text:encoding=«utf-8|latin-1»'",
        flags="--input-format text:encoding=«utf-8|latin-1»",
        places=STARTERS,
    ),
    "parameter": Kind(
        "mapreduce.context().params['word']",
        shell="$word",
        options=f"params={{'word': '{WORD}'}}",
        flags=f"--set word={WORD}",
        places=JOBS | SHELL,
        cause="word",
    ),
    "env option": Kind(
        "os.environ['TABLE_' + 'word'.upper()]",
        shell="$TABLE_WORD",
        options="env={'TABLE_WORD': '«the first value|the second value»'}",
        flags="--env 'TABLE_WORD=«the first value|the second value»'",
        places=ANYWHERE,
    ),
}

DEFINITIONS = {
    "function": ("word()", f"def word(): return '{WORD}'"),
    "default": ("word()", f"def word(text='{WORD}'): return text"),
    "closure": ("word()", f"word = (lambda text: lambda: text)('{WORD}')"),
    "function attribute": ("word.text", f"def word(): pass\nword.text = '{WORD}'"),
    "docstring of a function": ("word.__doc__", f"def word(): '{WORD}'"),
    "constant": ("WORD", f"WORD = '{WORD}'"),
    "object": ("WORDS[0]", f"WORDS = []\nWORDS.append('{WORD}')"),
    "inherited method": (
        "Child().word()",
        f"class Base:\n def word(self): return '{WORD}'\nclass Child(Base): pass",
    ),
    "subclass": (
        "Base.__subclasses__()[-1].word",
        f"class Base: pass\nclass Child(Base): word = '{WORD}'",
    ),
    "function with a computed name": (
        "globals()['WORD'.lower()]()",
        f"def word(): return '{WORD}'",
    ),
    "class with a computed name": (
        "getattr(sys.modules[__name__], 'word'.title()).text",
        f"class Word: text = '{WORD}'",
    ),
}
"""Values and code. These are not tried in executables, whose scripts are compared as a whole."""

ASSETS = {"assets/__init__.py": "", "assets/word": WORD}
CODE = {
    "mapper": Kind(f"'{WORD}'", shell=WORD, places=ANYWHERE),
    **{name: Kind(*fields, places=JOBS) for name, fields in DEFINITIONS.items()},
    "class that a task unpickles": Kind(
        "pickle.loads(Path(<hidden model>).read_bytes() % __name__.encode()).word",
        f"class Model: word = '{WORD}'",
        files={"model": "c%s\nModel\n)R."},
        places=JOBS,
    ),
    "imported module": Kind(
        "helper.WORD",
        "import helper",
        files={"helper.py": f"WORD = '{WORD}'"},
    ),
    "indirectly imported module": Kind(
        "word()",
        "from helper import word",
        files={"helper.py": "from inner import word", "inner.py": f"def word(): return '{WORD}'"},
    ),
    "module that a function imports": Kind(
        "word()",
        "def word():\n from helper import WORD\n return WORD",
        files={"helper.py": f"WORD = '{WORD}'"},
    ),
    "docstring of a module": Kind(
        "helper.__doc__",
        "import helper",
        files={"helper.py": f"'{WORD}'"},
    ),
    "dynamically imported module": Kind(
        "importlib.import_module('HELPER'.lower()).WORD",
        "import importlib",
        files={"helper.py": f"WORD = '{WORD}'"},
        options="modules=['helper.py']",
        places=JOBS,
        is_reusable=False,
    ),
    "side file": Kind(
        "mapreduce.context().file('word').read_text()",
        shell="$(cat word)",
        files={"word": WORD},
        options="files=['word']",
        flags="--file word",
        places=JOBS | SHELL,
        cause="word",
    ),
    "package data, read with pathlib": Kind(
        "Path(assets.__file__).with_name('WORD'.lower()).read_text()", "import assets", files=ASSETS
    ),
    "package data, read with pkgutil": Kind(
        "pkgutil.get_data('assets', 'WORD'.lower())", "import pkgutil, assets", files=ASSETS
    ),
    "package data, read with importlib.resources": Kind(
        "(importlib.resources.files(assets) / 'WORD'.lower()).read_text()",
        "import importlib.resources, assets",
        files=ASSETS,
    ),
    "helper that is sent with an executable": Kind(
        "helper.WORD",
        "import helper",
        files={"helper.py": f"WORD = '{WORD}'"},
        flags="--file helper.py",
        places={"Python executable"},
    ),
    "script that a script mentions": Kind(
        shell="$(sh <root>/inner.sh)", files={"inner.sh": f"echo {WORD}"}, places=SHELL
    ),
    "program that a script mentions": Kind(
        shell="$(say-word)", files={"bin/say-word": f"#!/bin/sh\necho {WORD}"}, places=SHELL
    ),
}

LIBRARY = {"pip:lexicon «1.0|2.0»": f"class Model: word = '{WORD}'"}
LIBRARIES_AND_PROCESS = {
    "library": Kind("lexicon.Model.word", "import lexicon", files=LIBRARY, cause="lexicon"),
    "value from a library": Kind(
        "WORD", "import lexicon\nWORD = lexicon.Model.word", files=LIBRARY
    ),
    "library that a library requires": Kind(
        "wrapper.word()",
        "import wrapper",
        files={
            "pip:wrapper 1.0 lexicon": "def word():\n import lexicon\n return lexicon.Model.word",
            **LIBRARY,
        },
        cause="lexicon",
    ),
    "optional library of a library": Kind(
        "wrapper.word()",
        "import wrapper",
        files={
            "pip:wrapper 1.0": "def word():\n import lexicon\n return lexicon.Model.word",
            **LIBRARY,
        },
        cause="lexicon",
    ),
    "library of a pickled model": Kind(
        "pickle.loads(Path(<hidden model>).read_bytes()).word",
        files={"model": "clexicon\nModel\n)R.", **LIBRARY},
        cause="lexicon",
    ),
    "time zone": Kind(
        "time.strftime('%z')",
        "import time",
        shell="$(date +%z)",
        variables={"TZ": "«UTC0|JST-9»"},
        places=ANYWHERE,
    ),
    "locale": Kind(
        "locale.setlocale(locale.LC_CTYPE)",
        "import locale",
        shell="$(printf é | wc -m)",
        variables={"LC_ALL": "«C|C.UTF-8»"},
        places=ANYWHERE,
    ),
}

READ = "Path(<hidden word>).read_text()"
QUERY = "sqlite3.connect({}).execute('select * from words').fetchone()[0]"
DATABASE = {"code": "import sqlite3", "files": {"data/words.db": WORD}}
FILES_AND_VARIABLES = {
    "file that a task opens": Kind(READ, files={"word": WORD}, cause="word"),
    "file that a task misses": Kind(
        "word()",
        f"def word():\n try: return {READ}\n except OSError: return 'none'",
        files={"«other|word»": "new"},
    ),
    "folder that a task lists": Kind(
        "sorted(os.listdir(<hidden words>))", files={f"words/{WORD}": ""}
    ),
    "file that is read at the top level": Kind("WORD", f"WORD = {READ}", files={"word": WORD}),
    "file that per_process reads": Kind(
        "word()",
        f"@mapreduce.per_process\ndef word(): return {READ}",
        files={"word": WORD},
        places=JOBS,
    ),
    "file that per_process reads at the top level": Kind(
        "word()",
        f"@mapreduce.per_process\ndef word(): return {READ}\nword()",
        files={"word": WORD},
        places=JOBS,
    ),
    "file that a cached function reads at the top level": Kind(
        "word()",
        f"import functools\n@functools.cache\ndef word(): return {READ}\nword()",
        files={"word": WORD},
    ),
    "variable": Kind(
        "os.environ['TABLE_WORD']",
        shell="$TABLE_WORD",
        variables={"TABLE_WORD": WORD},
        places=ANYWHERE,
        cause="TABLE_WORD",
    ),
    "variable that is read at the top level": Kind(
        "WORD", "WORD = os.environ['TABLE_WORD']", variables={"TABLE_WORD": WORD}
    ),
    "mentioned file": Kind(
        QUERY.format("'<root>/data/words.db'"),
        shell="$(grep -aoE 'old|new' <root>/data/words.db)",
        places=ANYWHERE,
        cause="words.db",
        **DATABASE,
    ),
    "mentioned relative path": Kind(
        QUERY.format("'data/words.db'"), places=JOBS, runners=LOCAL_RUNNERS, **DATABASE
    ),
    "mentioned path in an f-string": Kind(
        QUERY.format("f'{HERE}/words.db'"),
        "import sqlite3\nHERE = '<root>'",
        files={"words.db": WORD},
    ),
    "mentioned glob": Kind(
        "subprocess.getoutput('cat <root>/data/*.txt')",
        "import subprocess",
        shell="$(cat <root>/data/*.txt)",
        files={"data/a.txt": WORD},
        places=ANYWHERE,
    ),
    "mentioned folder": Kind(QUERY.format("'<root>/data' + '/WORDS.DB'.lower()"), **DATABASE),
    "file of a Polars LazyFrame": Kind(
        "WORDS.collect().item()",
        "import polars\nWORDS = polars.scan_csv('<root>/words.csv')",
        files={"words.csv": f"word\n{WORD}"},
    ),
}

UNSEEN = QUERY.format("<hidden data/words.db>")
DECLARED = {
    "declared file": Kind(
        UNSEEN, options="depends_on=Path('<root>/data/words.db')", places=JOBS, **DATABASE
    ),
    "declared folder": Kind(UNSEEN, options="depends_on=['<root>/data']", places=JOBS, **DATABASE),
    "declared value": Kind(
        UNSEEN, options="depends_on={'schema': «1|2»}", places=JOBS, cause="schema", **DATABASE
    ),
}

KINDS = INPUTS_AND_OPTIONS | CODE | LIBRARIES_AND_PROCESS | FILES_AND_VARIABLES | DECLARED
"""The changes after which the map task must run again."""

HARMLESS = {
    "comment": Kind(code="«|# A remark.\n\n»"),
    "main block": Kind(code=f"if __name__ == '__main__':\n print('{WORD}')", places=JOB_FILES),
    "reducer": Kind(
        code=f"def reducer(key, values): yield '{WORD}', *values",
        options="reducer=reducer",
        places={"job file", *PROGRAMS},
    ),
    "new input file": Kind(
        files={"«other|in/b.txt»": "b"},
        options="task_per_file=True",
        flags="--task-per-file",
        places=STARTERS,
    ),
    "new file among globbed inputs": Kind(
        code="import glob",
        files={"in/b.txt": "b", "«other|in/c.txt»": "c"},
        inputs="",
        options="inputs=sorted(glob.glob('in/*.txt')), task_per_file=True",
        places={"job file", *PROGRAMS},
        runners=LOCAL_RUNNERS,
    ),
    "limit": Kind(options="max_attempts=«2|3»", flags="--max-attempts «2|3»", places=STARTERS),
    "file that is rewritten with the same content": Kind(READ, files={"word": "«same|same»"}),
    "unrelated variable": Kind(variables={"TABLE_WORD": WORD}, places=ANYWHERE),
    "unrelated installation": Kind(
        "wrapper.WORD",
        "import wrapper",
        files={"pip:wrapper 1.0": "WORD = 'a'", "«other|pip:extra 1.0»": "", **LIBRARY},
    ),
    "new function, class and value": Kind(
        "Used.word",
        "class Used: word = 'a'\n«|def extra(): pass\nclass Extra: pass\nEXTRA = [1]»",
        places=PROGRAMS,
    ),
    "class that only a later action uses": Kind(
        "Used.word",
        f"class Used: word = 'a'\nclass Later: word = '{WORD}'\n"
        "later = mapreduce.Dataset.range(1).map(lambda _: Later.word)",
        places=PROGRAMS,
    ),
}
"""The changes after which the map task of `in/a.txt` must be reused."""
