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
SPARK := $(VENV)/installed-spark
# "compat" is a plain line in a .pth file; the finder of other editable installs costs each process 14 ms.
INSTALL := $(BIN)/python -m pip --disable-pip-version-check install --constraint constraints.txt \
	--config-settings editable_mode=compat --editable

.PHONY: help demo test test-rest test-all check lint types simulate simulate-jobs faults fuzz soak systems bench picture clean

help:  ## What can be made
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

$(READY): pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit("Python 3.11 or newer is needed, this is %s; try: make PYTHON=python3.11" % sys.version.split()[0] if sys.version_info < (3, 11) else 0)'
	@echo 'Creating $(VENV) and installing dynamo-mapreduce with its libraries:'
	@$(PYTHON) -m venv $(VENV)
	@$(INSTALL) '.[ui]'
	@touch $@

$(DEVELOPERS): $(READY)
	@echo 'Installing the packages for tests, types and layout:'
	@$(INSTALL) '.[dev]'
	@touch $@

$(SPARK): $(DEVELOPERS)
	@echo 'Installing PySpark, which is large:'
	@$(INSTALL) '.[spark]'
	@touch $@

demo: $(READY)  ## Start a cluster, count the words of Python's own library on it, check the answer, stop it
	$(BIN)/python -m examples.demo

# Tests start hundreds of processes, which should find their modules compiled.
PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest -n $(PROCESSES) --dist worksteal

test: $(DEVELOPERS)  ## The quick tests, in a few minutes (PROCESSES=n)
	$(PYTEST) -m 'not slow and not faults and not systems'

test-rest: $(SPARK)  ## The tests that `make test` leaves out
	$(PYTEST) -m 'slow or faults or systems'

test-all: $(SPARK)  ## Every test
	$(PYTEST) -m ''

lint: $(DEVELOPERS)  ## ruff: rules and layout
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(DEVELOPERS)  ## mypy --strict over dynamo, mapreduce and cli
	$(BIN)/mypy

check: lint types test-all  ## Lint, types and every test

simulate: $(READY)  ## One simulated run with its ladder (SEED=n), or many on all cores (SEED=n SEEDS=1000)
	$(BIN)/python -m dynamo.simulation --seed $(SEED) --seeds $(SEEDS)

simulate-jobs: $(READY)  ## The same for the scheduler of jobs (SEED=n, or SEEDS=10000 for some minutes)
	$(BIN)/python -m tests.simulation.jobs --seed $(SEED) --seeds $(SEEDS)

faults: $(DEVELOPERS)  ## All that may be killed while jobs run or the ring changes, and some minutes of random faults (SEED=n)
	FAULTS_SEED=$(SEED) $(BIN)/python -m pytest -m faults -raP --timeout 1200

fuzz: $(DEVELOPERS)  ## Random messages to the parsers of all that arrives over the network (SEED=n EXAMPLES=n)
	FUZZ_EXAMPLES=$(EXAMPLES) $(BIN)/python -m pytest tests/fuzz --hypothesis-seed $(SEED) --timeout 3600

soak: $(READY)  ## A cluster under load and faults that must not grow: memory, files, logs (MINUTES=60 SEED=n)
	$(BIN)/python -m tests.soak --minutes $(MINUTES) --seed $(SEED)

systems: $(DEVELOPERS)  ## What the systems we come from promise, at full length: their suites, ssh, sandboxes (some minutes)
	$(PYTEST) -m systems

bench: $(DEVELOPERS)  ## Every benchmark, side by side in one run (about ten minutes, with the extra bench installed twenty)
	$(BIN)/python -m benchmarks

picture: $(DEVELOPERS)  ## The picture of the dashboard in README.md (needs chromium)
	$(BIN)/python pictures/dashboard.py

clean:  ## Remove the environment and caches
	rm -rf $(VENV) .ci/pythons build *.egg-info .pytest_cache .mypy_cache .ruff_cache .hypothesis
