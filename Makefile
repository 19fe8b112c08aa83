# Two commands for a newcomer:  make demo   and   make test.
# Each creates .venv with what it needs, and again when pyproject.toml or constraints.txt changed.

PYTHON ?= python3
SEED ?= 1
SEEDS ?= 1
EXAMPLES ?= 20000
MINUTES ?= 60
# Test processes. Three suit two cores, because many tests wait.
PROCESSES ?= 3
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/installed
DEVELOPERS := $(VENV)/installed-dev
CORE := $(VENV)/built-core
CORE_SOURCES := setup.py $(wildcard mapreduce/data/shuffle/pairs/core/*.pyx mapreduce/data/shuffle/pairs/core/*.pxi)
LARGE := $(VENV)/installed-large
# "compat" is a plain line in a .pth file; the finder of other editable installs costs each process 14 ms.
INSTALL := $(BIN)/python -m pip --disable-pip-version-check install --constraint constraints.txt \
	--config-settings editable_mode=compat --editable

.PHONY: help core demo test test-python test-rest test-all test-long check lint types simulate simulate-jobs faults fuzz fuzz-core soak systems bench picture clean

help:  ## What can be made
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

$(READY): pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit("Python 3.11 or newer is needed, this is %s; try: make PYTHON=python3.11" % sys.version.split()[0] if sys.version_info < (3, 11) else 0)'
	@echo 'Creating $(VENV) and installing dynamo-mapreduce with its libraries:'
	@$(PYTHON) -m venv $(VENV)
	@$(INSTALL) '.[ui]'
	@touch $@ $(CORE)

$(CORE): $(CORE_SOURCES) | $(READY)
	@echo 'Compiling the core of the shuffle:'
	@$(INSTALL) . --no-deps
	@touch $@

$(DEVELOPERS): $(READY) | $(CORE)
	@echo 'Installing the packages for tests, types and layout:'
	@$(INSTALL) '.[dev]'
	@touch $@

$(LARGE): $(DEVELOPERS)
	@echo 'Installing PySpark and ONNX Runtime, which are large:'
	@$(INSTALL) '.[spark,embeddings]'
	@touch $@

core: $(READY) $(CORE)  ## Compile the core of the shuffle again if its sources changed, and say whether it is used
	@$(BIN)/mapreduce --version

demo: $(READY) $(CORE)  ## Start a cluster, count the words of Python's own library on it, check the answer, stop it
	$(BIN)/python -m examples.demo

# Tests start hundreds of processes, which should find their modules compiled.
PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest -n $(PROCESSES) --dist worksteal

test: $(DEVELOPERS)  ## The quick tests, in a few minutes (PROCESSES=n)
	$(PYTEST) -m 'not slow and not faults and not systems and not long'

test-python: $(DEVELOPERS)  ## The shuffle's tests and the battery of jobs in one process, without the compiled core
	MAPREDUCE_CORE=python $(PYTEST) -k 'not cluster and not test_local_' tests/mapreduce/data/shuffle \
		tests/mapreduce/data/test_ordering.py tests/mapreduce/usercode/test_calling.py \
		tests/mapreduce/runners/test_wrong_use.py tests/mapreduce/battery \
		--ignore tests/mapreduce/battery/test_spark.py --ignore tests/mapreduce/battery/test_parquet_reference.py \
		--ignore tests/mapreduce/data/shuffle/test_core.py

test-rest: $(LARGE)  ## The tests that CI runs and `make test` leaves out
	$(PYTEST) -m '(slow or faults or systems) and not long'

test-all: $(LARGE)  ## Both, as CI runs them
	$(PYTEST) -m 'not long'

test-long: $(LARGE)  ## What CI leaves out: more seeds, rows and examples, and larger clusters
	$(PYTEST) -m 'long or hypothesis' --hypothesis-profile=thorough --timeout 3600
	$(BIN)/python -m dynamo.simulation --seed 1 --seeds 2000

lint: $(DEVELOPERS)  ## ruff: rules and layout
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(DEVELOPERS)  ## mypy --strict over dynamo, mapreduce and cli, for Linux and for macOS
	$(BIN)/mypy --platform linux
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin

check: lint types test-all  ## Lint, types and `make test-all`

simulate: $(READY)  ## One simulated run with its ladder (SEED=n), or many on all cores (SEED=n SEEDS=1000)
	$(BIN)/python -m dynamo.simulation --seed $(SEED) --seeds $(SEEDS)

simulate-jobs: $(READY)  ## The same for the scheduler of jobs (SEED=n, or SEEDS=10000 for some minutes)
	$(BIN)/python -m tests.simulation.jobs --seed $(SEED) --seeds $(SEEDS)

faults: $(DEVELOPERS)  ## All that may be killed while jobs run or the ring changes, and some minutes of random faults (SEED=n)
	FAULTS_SEED=$(SEED) $(BIN)/python -m pytest -m faults -raP --timeout 1200

FUZZ := -m pytest --hypothesis-seed $(SEED) --timeout 3600

fuzz: fuzz-core  ## Random messages to the parsers of all that arrives over the network (SEED=n EXAMPLES=n)
	FUZZ_EXAMPLES=$(EXAMPLES) $(BIN)/python $(FUZZ) tests/fuzz --ignore tests/fuzz/test_core.py

# In a copy, because a core with the sanitizers runs only in a process that has loaded them.
SANITIZERS := -fsanitize=address,undefined -fno-sanitize-recover=all
fuzz-core: $(DEVELOPERS)  ## Its first part: the compiled core under AddressSanitizer (needs gcc)
	rm -rf build/fuzz && mkdir -p build/fuzz && cp -RP cli dynamo mapreduce tests setup.py build/fuzz
	find build/fuzz -name '*.so' -delete
	cd build/fuzz && CC=gcc CFLAGS='-O1 $(SANITIZERS)' LDFLAGS='$(SANITIZERS)' \
		$(abspath $(BIN))/python setup.py --quiet build_ext --inplace
	cd build/fuzz && LD_PRELOAD="$$(gcc -print-file-name=libasan.so)" \
		ASAN_OPTIONS=detect_leaks=0 PYTHONMALLOC=malloc FUZZ_EXAMPLES=$(EXAMPLES) \
		$(abspath $(BIN))/python $(FUZZ) --strict-skips --capture=sys tests/fuzz/test_core.py \
		tests/mapreduce/data/shuffle/test_core.py -k 'not other_sources'

soak: $(READY) $(CORE)  ## A cluster under load and faults that must not grow: memory, files, logs (MINUTES=60 SEED=n)
	$(BIN)/python -m tests.soak --minutes $(MINUTES) --seed $(SEED)

systems: $(DEVELOPERS)  ## What the systems we come from promise, at full length: their suites, ssh, sandboxes (some minutes)
	$(PYTEST) -m systems

bench: $(DEVELOPERS)  ## Every benchmark, side by side in one run (about ten minutes, with the extra bench installed twenty)
	$(BIN)/python -m benchmarks

picture: $(DEVELOPERS)  ## The picture of the dashboard in README.md (needs chromium)
	$(BIN)/python pictures/dashboard.py

clean:  ## Remove the environment and caches
	rm -rf $(VENV) .ci/pythons build *.egg-info mapreduce/data/shuffle/pairs/core/*.so .pytest_cache .mypy_cache .ruff_cache .hypothesis
