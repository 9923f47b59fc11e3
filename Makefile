# Needs Python 3.14 or newer with its venv module, and make; the rest goes into .venv.
# 3.14 is preferred, because cel-expr-python has no wheel for 3.15.
PYTHON ?= $(shell python3.14 -c "import ensurepip" 2>/dev/null && echo python3.14 || echo python3)
VENV   ?= .venv
BIN    := $(VENV)/bin
READY  := $(VENV)/.ready
TOOLS  := $(VENV)/.tools
JOBS   ?= auto
# embedded needs Linux and no engine; docker makes KIND clusters; auto uses docker if it and kind are available.
LAB_RUNTIME ?= $(if $(filter Linux,$(shell uname -s)),embedded,docker)
# An editable install is never compiled, so do not download mypyc for it.
PIP    := PRAXIS_COMPILE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check
# uv is several times faster. It does not read pip's settings, so it is told pip's index, and pip is the fallback.
# It needs the system's certificates behind a company's proxy.
INDEX   = $${PIP_INDEX_URL:-$$($(BIN)/python -m pip config get global.index-url 2>/dev/null)}
UV_ENV  = index=$(INDEX); [ -z "$$index" ] || export UV_DEFAULT_INDEX="$$index"; export UV_SYSTEM_CERTS=$${UV_SYSTEM_CERTS:-1};
install = ($(UV_ENV) PRAXIS_COMPILE=0 $(BIN)/uv pip install --quiet --python $(BIN)/python $(1) $(2)) \
  || { echo "uv failed; installing with pip instead, which is slower"; $(PIP) $(1); }
# Without bytecode, each of a lab's processes would compile its imports again.
unexport PYTHONDONTWRITEBYTECODE
# The tests must see output buffered as users do.
unexport PYTHONUNBUFFERED

.DEFAULT_GOAL := help
.PHONY: no-python help lab lab-down image lock compiled test-tools real-tools test test-slow test-real test-grid-kind test-readme test-oldest test-floors test-compiled test-long test-real-long coverage mutants lint docs site format bench bench-edge oracle clean

help: ## list the targets
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 16

IS_SUPPORTED := -c 'import sys; sys.exit(sys.version_info < (3, 14))'
# A `venv` is made again if its creation was interrupted, or if its Python is gone or too old.
define ensure_venv
@{ $(BIN)/python $(IS_SUPPORTED) && $(BIN)/python -m pip install --help; } >/dev/null 2>&1 || { \
  $(PYTHON) $(IS_SUPPORTED) \
    || { echo "Python 3.14 or newer is needed; say which one with: make PYTHON=python3.14 ..." >&2; exit 1; }; \
  $(PYTHON) -c 'import ensurepip, venv' 2>/dev/null \
    || { echo "$(PYTHON) cannot make a virtualenv; on Debian or Ubuntu: apt install python3-venv" >&2; exit 1; }; \
  $(PYTHON) -m venv $(if $(wildcard $(VENV)/pyvenv.cfg),--clear) $(VENV); }
endef
# A package whose install was interrupted may look complete.
REPAIR = $(if $(wildcard $@.unfinished),--force-reinstall)
# An idle core writes the bytecode of the source and of the servers' libraries, which the first lab would wait for.
IN_BACKGROUND := >/dev/null 2>&1 &

$(READY): pyproject.toml requirements/runtime.txt $(if $(realpath $(BIN)/python),,no-python)
	@echo "preparing $(VENV) (once)"
	@$(PYTHON) -m compileall -qq forge grid edge e2e $(IN_BACKGROUND)
	$(ensure_venv)
	@touch $@.unfinished
	@$(PIP) $(REPAIR) 'uv>=0.8' || true
	@$(call install,$(REPAIR) -c requirements/runtime.txt --editable .)
	@$(BIN)/python -c 'import kubernetes.dynamic, edge.admin.endpoints, grid.reconcile.operator' $(IN_BACKGROUND)
	@rm $@.unfinished && touch $@

$(TOOLS): $(READY) requirements/dev.txt
	@echo "installing development tools (once)"
	@touch $@.unfinished
	@$(call install,$(REPAIR) -r requirements/dev.txt,--compile-bytecode)
	@rm $@.unfinished && touch $@

lab: $(READY) ## start the lab and run the failover scenario; ARGS=--delete-data allows any edit
	@$(BIN)/grid-e2e run --config environments/grid-edge/forge.yaml --runtime $(LAB_RUNTIME) --only failover --keep $(ARGS)

lab-down: $(READY) ## delete the lab
	@$(BIN)/praxis-forge --config environments/grid-edge/forge.yaml down -v

image: ## build the container image (the lab builds it by itself)
	docker build -f grid/deploy/Containerfile -t praxis-grid/praxis:dev \
	  $(if $(GRID_BASE),--build-arg BASE=$(GRID_BASE)) --build-arg PRAXIS_COMPILE .

LOCK := $(BIN)/uv pip compile pyproject.toml --quiet --universal --python-version 3.14 --no-annotate \
  --custom-compile-command 'make lock'

lock: ## rewrite requirements/ from pyproject.toml; LOCK_FLAGS=--upgrade takes newer versions
	$(ensure_venv)
	@$(PIP) uv
	$(LOCK) $(LOCK_FLAGS) --extra dev --extra otlp -o requirements/dev.txt
	$(LOCK) -c requirements/dev.txt -o requirements/runtime.txt

WHEEL := $(BIN)/python -m pip wheel --quiet --disable-pip-version-check
# Outside the source tree, where Python would import the compiled modules in place of edited sources.
NATIVE := .native/praxis
TESTED ?= tests/edge

compiled: $(TOOLS) ## compile the gateway into .native, for test-compiled and for measuring
	@rm -rf .native
	@PRAXIS_COMPILE=1 $(WHEEL) --no-deps --wheel-dir .native/wheel .
	@$(PIP) --no-deps --target $(NATIVE) .native/wheel/*.whl
	@ln -s $(CURDIR)/tests $(CURDIR)/environments $(CURDIR)/docs $(CURDIR)/pyproject.toml $(NATIVE)/
	@printf '#!/bin/sh\nPYTHONPATH=%s exec %s "$$@"\n' $(CURDIR)/$(NATIVE) $(CURDIR)/$(BIN)/python > .native/python
	@chmod +x .native/python

test-compiled: compiled ## run the gateway's tests against the compiled build: TESTED=tests/edge/wire for a part
	cd $(NATIVE) && $(CURDIR)/$(BIN)/python -m edge --version | grep compiled
	cd $(NATIVE) && $(CURDIR)/$(BIN)/python -m tests.run $(ARGS) -q $(PARALLEL) -m 'not long' $(TESTED)

# ARGS go to pytest: make test ARGS='tests/grid -k gossip'
PYTEST   := $(BIN)/python -m tests.run $(ARGS)
PARALLEL := -n $(JOBS) --dist loadgroup --no-loadscope-reorder
REAL     := docker or kind or apiserver or llama
# In a network namespace with no way out; a missing tool is a failure, not a skip.
ISOLATED := PRAXIS_TEST_SKIPS=fail tests/real/isolated $(PYTEST)
# This lab needs the whole machine.
GRID_LAB := tests/e2e/test_grid_edge_kind.py

test: $(TOOLS) ## run the quick tests, which a bare pytest selects too, with no second try
	$(BIN)/python -m pytest $(ARGS) $(PARALLEL) --quick-modules -m 'not (long or slow or $(REAL))'

test-slow: $(TOOLS) ## run the slower tests on the embedded runtime
	$(PYTEST) $(PARALLEL) --modules-marked=slow -m 'slow and not (long or $(REAL))'

test-tools: $(TOOLS) ## install the programs without which test and test-slow skip some tests (Debian, as root)
	tests/real/install $(BIN)/python basic

real-tools: $(TOOLS) ## install Docker, kind, Kubernetes, helm and llama.cpp for test-real (Debian, as root)
	tests/real/install $(BIN)/python

test-real: real-tools ## run the tests on real Docker, kube-apiserver, helm, llama.cpp and KIND (as root)
	$(ISOLATED) $(PARALLEL) --modules-marked=docker,kind,apiserver,llama -m '($(REAL)) and not long' --ignore=$(GRID_LAB)

test-grid-kind: real-tools ## prove the failover of the grid-edge lab on three KIND clusters (as root)
	$(ISOLATED) -m 'not long' $(GRID_LAB)

test-readme: real-tools ## follow the README as another user, on the newest versions that we declare (as root)
	$(UV_ENV) $(PYTEST) -m 'not long' tests/real/walk_readme.py

OLDEST := $(VENV)/oldest
OLDEST_PYTHON ?= python3.14
ON_OLDEST := tests/forge/embedded/api/schema tests/forge/embedded/test_cel_engines.py tests/forge/embedded/test_upgrade.py \
  tests/grid/crd tests/grid/deploy/test_deploy.py \
  tests/forge/cli tests/forge/labs/commands/test_every_command.py 'tests/e2e/test_grid_edge.py::test_scenario_passes[failover]'

test-oldest: ## run the tests of CEL rules and of Forge's commands, and one failover, on Python 3.14
	$(MAKE) VENV=$(OLDEST) PYTHON=$(OLDEST_PYTHON) $(OLDEST)/.tools
	$(OLDEST)/bin/python -m tests.run $(ARGS) -q $(PARALLEL) -m 'not (long or $(REAL))' $(ON_OLDEST)

FLOORS := $(VENV)/floors

test-floors: $(TOOLS) ## run test with the lowest declared version of each dependency, on Python 3.14
	$(MAKE) VENV=$(FLOORS) PYTHON=$(OLDEST_PYTHON) $(FLOORS)/.tools
	$(UV_ENV) $(BIN)/uv pip compile --quiet --python $(FLOORS) --resolution lowest-direct pyproject.toml >$(FLOORS)/lowest.txt
	$(UV_ENV) $(BIN)/uv pip install --quiet --python $(FLOORS) -r $(FLOORS)/lowest.txt
	$(MAKE) VENV=$(FLOORS) test

test-long: $(TOOLS) ## run the exhaustive tests; PARTS='gateway grid' selects from tests/long.py
	$(BIN)/python -m tests.long $(or $(PARTS),long) -- $(ARGS)

test-real-long: real-tools ## run the real-component tests that CI has no time for (as root); takes PARTS too
	$(BIN)/python -m tests.kind.fetch long
	$(UV_ENV) $(BIN)/python -m tests.long $(or $(PARTS),real-long) -- $(ARGS)

coverage: $(TOOLS) ## run test and test-slow, and report the lines that they and their child processes cover
	$(BIN)/coverage erase
	$(BIN)/coverage run -m tests.run $(ARGS) $(PARALLEL) -m 'not (long or $(REAL))'; passed=$$?; \
	  $(BIN)/coverage combine --quiet && $(BIN)/coverage report && exit $$passed

mutants: $(TOOLS) ## change the code that decides, and print each change that its quick tests miss
	@$(call install,-c requirements/dev.txt 'cosmic-ray~=8.9.0')
	$(BIN)/python -m tests.mutants $(ARGS)

lint: $(TOOLS) site ## formatting, lint, types, import contracts, the manual's links
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

docs: $(TOOLS) ## regenerate docs/reference and the CRDs
	$(BIN)/python -m tests.reference

site: $(TOOLS) ## build the manual into .site; a broken link fails it
	NO_MKDOCS_2_WARNING=1 $(BIN)/mkdocs build

format: $(TOOLS) ## format the code
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

bench: $(TOOLS) ## run the benchmarks, side by side with a bare interpreter or a peer
	$(BIN)/python -m tests.bench

bench-edge: compiled ## run the gateway's benchmark against nginx and others, interpreted and compiled
	EDGE_BENCH_COMPILED=$(CURDIR)/.native/python $(BIN)/python -m tests.bench edge

oracle: $(TOOLS) ## replay recorded Kubernetes API responses and print the match rate by topic
	$(BIN)/python -m tests.forge.embedded.oracle

clean: ## remove the virtual environment and the caches
	rm -rf $(VENV) .native .site .coverage .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache
