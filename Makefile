# If you are new here, start with `make demo` and `make test`.
# Both create .venv, and update it whenever pyproject.toml or constraints.txt has changed.

PYTHON ?= python3
SEED ?= 1
SEEDS ?= 1
# SHORT=1 selects the short versions of test-python and fuzz-core, which CI runs.
SHORT :=
TESTS :=
EXAMPLES ?= $(if $(SHORT),25,20000)
MINUTES ?= 60
PROCESSES ?= $$(PRETEND_CORES=0 $(BIN)/python -m tests.support.processes)
VENV := .venv
BIN := $(VENV)/bin
READY := $(VENV)/installed
DEVELOPERS := $(VENV)/installed-dev
CORE := $(VENV)/built-core
CORE_SOURCES := setup.py $(shell find mapreduce -name '*.pyx' -o -name '*.pxi')
SPHINX := $(VENV)/installed-docs
LARGE := $(VENV)/installed-large
# The newest Python for which a storage engine has a wheel. Later ones need the extra `leveldb`.
WITH_WHEELS := 3.14
ENGINE = $$($(BIN)/python -c 'import sys; print("leveldb" if sys.version_info[:2] > tuple(map(int, sys.argv[1].split("."))) else "")' $(WITH_WHEELS))

# $(call step,TITLE,COMMAND) shows one line with a dot every two seconds, and the log after a failure.
step = printf '%s ' '$(1)'; \
	(while sleep 2 >/dev/null 2>&1 && kill -0 $$$$ 2>/dev/null; do printf .; done) & \
	log=$$({ $(2); } 2>&1); status=$$?; kill $$!; \
	if [ $$status = 0 ]; then echo ' done'; else printf ' failed:\n%s\n' "$$log" >&2; exit $$status; fi

PIP := $(BIN)/python -m pip --disable-pip-version-check install --constraint constraints.txt --no-compile
# $(call libraries,EXTRAS) installs only dependencies, because '.[EXTRAS]' would recompile the core.
# Unlike pip, compileall uses all cores, and skips large packages of which little is ever imported.
# Its errors are ignored, because some files are written for other Python versions.
SELDOM_IMPORTED := tests|Cython|dask|debugpy|huggingface_hub|moto|mypy|mypyc|onnxruntime|playwright|pyspark|scipy|sklearn
libraries = $(BIN)/python -c 'import sys, tomllib; \
	project = tomllib.load(sys.stdin.buffer)["project"]; extras = project["optional-dependencies"]; \
	print(*sum((extras[name] for name in sys.argv[1:]), project["dependencies"]), sep="\n")' \
	$(1) <pyproject.toml >$@.txt && $(PIP) --requirement $@.txt && \
	{ $(BIN)/python -m compileall -qq -j 0 -x '/($(SELDOM_IMPORTED))/' $(VENV)/lib || true; }

.PHONY: help install install-large core demo docs test test-spawn test-python test-lowest test-newest test-storage-newest test-from-source test-rest test-all test-more test-long coverage check lint types simulate simulate-jobs faults fuzz fuzz-core soak systems counts bench picture clean

help:  ## List the targets
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed -E 's/:.*## /\t/' | expand -t 16

# A failed first installation starts from scratch, because PYTHON may have changed. A finished
# environment keeps its Python.
$(READY): pyproject.toml constraints.txt
	@$(PYTHON) -c 'import sys; sys.exit("Python 3.11 or newer is needed, this is %s; try: make PYTHON=python3.11" % sys.version.split()[0] if sys.version_info < (3, 11) else 0)'
	@if [ -e $(VENV)/unfinished ]; then rm -rf $(VENV); fi
	@if [ ! -e $(VENV) ]; then mkdir -p $(VENV) && touch $(VENV)/unfinished; fi
	@python=$(BIN)/python; [ -x $$python ] || python=$$($(PYTHON) .ci/choose_python.py $(WITH_WHEELS)) || exit 1; \
	$(call step,Creating $(VENV) with the libraries,"$$python" -m venv $(VENV) && $(call libraries,ui $(ENGINE)))
	@rm -f $(VENV)/unfinished
	@touch $@

# "compat" mode only adds a line to a .pth file. The default mode's import hook costs each process 14 ms.
$(CORE): $(CORE_SOURCES) $(READY)
	@$(call step,Installing dynamo-mapreduce and compiling its core,\
		$(PIP) --no-deps --config-settings editable_mode=compat --editable .)
	@touch $@

$(DEVELOPERS): $(READY) | $(CORE)
	@$(call step,Installing the tools for tests and checks,$(call libraries,dev))
	@touch $@

$(SPHINX): $(READY)
	@$(call step,Installing Sphinx,$(call libraries,docs))
	@touch $@

# This target waits for Sphinx, so that `make --jobs` never runs two pips in one environment.
$(LARGE): $(DEVELOPERS) | $(SPHINX)
	@$(call step,Installing PySpark and ONNX Runtime,$(call libraries,spark embeddings))
	@touch $@

install: $(DEVELOPERS)  ## Create .venv with the tools for tests and checks

install-large: $(LARGE)  ## Create .venv with the test tools, Sphinx, PySpark and ONNX Runtime

core: $(CORE)  ## Recompile the shuffle's core if its sources changed, and report whether it is used
	@$(BIN)/mapreduce --version

demo: $(CORE)  ## Run a self-checking demo on five nodes: put a key, hand off a hint, run a job, kill a job
	$(BIN)/python -m examples.demo

docs: $(SPHINX)  ## Build the manual as a website in build/site; fail on any warning or dead link
	$(BIN)/python -m docs._website

# Allow bytecode caching, because tests start hundreds of processes.
PYTEST := PYTHONDONTWRITEBYTECODE= $(BIN)/python -m pytest -n $(PROCESSES) --dist loadfile
QUICK := not slow and not faults and not systems and not long

test: $(DEVELOPERS)  ## Run the quick tests, in about 3 minutes on two slow cores (PROCESSES=n)
	$(PYTEST) -m '$(QUICK)'

test-spawn: $(DEVELOPERS)  ## Run the quick tests, with servers and commands started as new processes instead of forks
	$(PYTEST) -m '$(QUICK)' --spawn

test-python: $(DEVELOPERS)  ## Run the shuffle and in-process conformance tests without the compiled core (SHORT=1)
	MAPREDUCE_CORE=python $(PYTEST) \
		-m '$(if $(SHORT),$(QUICK),not faults and not systems and not long) and not core_only' \
		tests/mapreduce/engine/shuffle \
		tests/mapreduce/engine/usercode/test_calling.py \
		tests/mapreduce/runners/test_wrong_use.py tests/mapreduce/conformance \
		--ignore tests/mapreduce/conformance/test_spark.py --ignore tests/mapreduce/conformance/test_parquet_reference.py \
		--ignore tests/mapreduce/engine/shuffle/pairs/test_core.py

# CI's --strict-skips is turned off here, because a test may need a newer library.
test-lowest: $(DEVELOPERS)  ## Run the quick tests with the lowest library versions that pyproject.toml allows
	rm -rf build/lowest && $(BIN)/python -m venv build/lowest
	$(BIN)/uv pip install --quiet --python build/lowest/bin/python --resolution lowest-direct \
		--config-settings editable_mode=compat --editable '.[dev,ui]'
	PYTEST_ADDOPTS= $(subst $(BIN),build/lowest/bin,$(PYTEST)) -m '$(QUICK)'

# test-newest imitates a typical new user's machine. LevelDB is not installed on Python 3.13 and later.
NEWEST = python$(WITH_WHEELS)
IN_NEWEST = --no-print-directory VENV=build/newest PYTHON=$(NEWEST)
test-newest:  ## Run the quick tests on the newest Python that needs no compiler, without one, with 16 simulated cores
	CC=false $(MAKE) $(IN_NEWEST) install
	cp tests/support/many_cores.py build/newest/lib/$(NEWEST)/site-packages/sitecustomize.py
	PRETEND_CORES=16 PYTEST_ADDOPTS="$$PYTEST_ADDOPTS --may-lack-compiled" $(MAKE) $(IN_NEWEST) test

test-storage-newest:  ## Fail each call to the storage in turn, in the environment of test-newest
	CC=false $(MAKE) $(IN_NEWEST) install
	$(subst $(BIN),build/newest/bin,$(PYTEST)) -m long --timeout 3600 --may-lack-compiled tests/integration/storage

LATEST = python$(shell grep -o ':: 3\.[0-9]*' pyproject.toml | tail -n 1 | cut -c 4-)
test-from-source:  ## Run the quick tests on the newest supported Python, where pip has to build the storage engine
	$(MAKE) --no-print-directory VENV=build/from-source PYTHON=$(LATEST) install
	@[ -x build/from-source/bin/$(LATEST) ] || { echo 'build/from-source has another Python than $(LATEST); delete it, and run .ci/install --for-long' >&2; exit 1; }
	$(MAKE) --no-print-directory VENV=build/from-source PYTHON=$(LATEST) test

test-rest: $(LARGE)  ## Run the CI tests that `make test` skips (TESTS=folder)
	$(PYTEST) -m '(slow or faults or systems) and not long' $(TESTS)

test-all: $(LARGE)  ## Run the tests of `make test` and `make test-rest` together
	$(PYTEST) -m 'not long'

test-more: $(LARGE)  ## Run the tests marked long, and all property tests with more examples
	$(PYTEST) -m 'long or hypothesis' --hypothesis-profile=thorough --timeout 3600

# The simulation starts at seed 51, because the tests already cover the first 50 seeds.
test-long: $(LARGE)  ## Run all tests that CI skips, and continue after failures
	$(MAKE) --no-print-directory --keep-going test-more test-spawn test-python test-lowest test-storage-newest \
		test-from-source fuzz-core simulate counts EXAMPLES=300 SEED=51 SEEDS=500

# Tracing can disturb tests of memory and signals, so the report follows even if a test fails.
MARKS := $(QUICK)
coverage: export CHECKOUT := $(CURDIR)
coverage: $(DEVELOPERS)  ## Report the lines and branches that the quick tests miss (MARKS='not long' for CI's tests; TESTS=folder)
	rm -rf build/coverage
	-$(subst -m pytest,-m coverage run -m pytest,$(PYTEST)) -m '$(MARKS)' $(TESTS)
	$(BIN)/coverage combine --quiet
	$(BIN)/coverage report

lint: $(DEVELOPERS)  ## Check lint rules and formatting with ruff
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(DEVELOPERS)  ## Run mypy --strict on dynamo, mapreduce and cli, for Linux and for macOS
	$(BIN)/mypy --platform linux
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin

check: lint types test-all  ## Run `make lint`, `make types` and `make test-all`

simulate: $(READY)  ## Simulate the store once with a ladder diagram (SEED=n), or many times on all cores (SEED=n SEEDS=1000)
	$(BIN)/python -m dynamo.simulation --seed $(SEED) --seeds $(SEEDS)

simulate-jobs: $(READY)  ## Simulate the job scheduler (SEED=n; SEEDS=10000 takes a few minutes)
	$(BIN)/python -m tests.simulation.jobs --seed $(SEED) --seeds $(SEEDS)

faults: $(DEVELOPERS)  ## Kill processes during jobs and ring changes, and inject random faults for a few minutes (SEED=n)
	FAULTS_SEED=$(SEED) $(BIN)/python -m pytest -m faults -raP --timeout 1200

FUZZ := -m pytest --hypothesis-seed $(SEED) --timeout 3600

fuzz: fuzz-core  ## Fuzz the compiled core and the parsers of all network messages (SEED=n EXAMPLES=n)
	FUZZ_EXAMPLES=$(EXAMPLES) $(BIN)/python $(FUZZ) tests/fuzz --ignore tests/fuzz/test_core.py

# The core is built in a copy, because a sanitized core only runs with the sanitizers preloaded.
SANITIZERS := -fsanitize=address,undefined -fno-sanitize-recover=all
fuzz-core: $(DEVELOPERS)  ## Fuzz the compiled core under AddressSanitizer (needs gcc; SHORT=1)
	rm -rf build/fuzz && mkdir -p build/fuzz && cp -RP cli dynamo mapreduce tests setup.py build/fuzz
	find build/fuzz -name '*.so' -delete
	cd build/fuzz && CC=gcc CFLAGS='$(if $(SHORT),-O0,-O1) $(SANITIZERS)' LDFLAGS='$(SANITIZERS)' \
		'$(abspath $(BIN))/python' setup.py --quiet build_ext --inplace
	cd build/fuzz && LD_PRELOAD="$$(gcc -print-file-name=libasan.so)" \
		ASAN_OPTIONS=detect_leaks=0 PYTHONMALLOC=malloc FUZZ_EXAMPLES=$(EXAMPLES) \
		'$(abspath $(BIN))/python' $(FUZZ) --strict-skips --capture=sys tests/fuzz/test_core.py \
		tests/mapreduce/engine/shuffle/pairs/test_core.py tests/mapreduce/data/test_row_loops.py \
		tests/mapreduce/engine/shuffle/test_combining.py tests/mapreduce/data/test_once.py \
		tests/mapreduce/values/test_snapshots.py \
		-m '$(if $(SHORT),hypothesis and not long,not no_sanitizers)'

soak: $(CORE)  ## Check that a cluster's memory, files and logs stay bounded under load and faults (MINUTES=60 SEED=n)
	$(BIN)/python -m tests.soak --minutes $(MINUTES) --seed $(SEED)

systems: $(DEVELOPERS)  ## Run the full scenarios of the systems that this project is modelled on, with ssh and sandboxes (a few minutes)
	$(PYTEST) -m systems

counts: $(DEVELOPERS)  ## Compare bytecodes, store calls and other counts with the last release, in about 3 minutes
	$(BIN)/python -m benchmarks.counts.compare

bench: $(DEVELOPERS)  ## Run all benchmarks (takes hours; `python -m benchmarks NAME` runs a single benchmark)
	$(BIN)/python -m benchmarks

picture: $(DEVELOPERS)  ## Update the dashboard screenshot in README.md (needs chromium)
	$(BIN)/python -m docs._website.screenshot

clean:  ## Remove the environment and caches
	rm -rf $(VENV) .ci/pythons build *.egg-info .pytest_cache .mypy_cache .ruff_cache .hypothesis
	find mapreduce -name '*.so' -delete
