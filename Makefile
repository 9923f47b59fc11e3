# Everything a checkout can do. Needs Python 3.11 or newer and make; the rest goes into .venv.
PYTHON ?= python3
VENV   ?= .venv
BIN    := $(VENV)/bin
READY  := $(VENV)/.ready
TOOLS  := $(VENV)/.tools
JOBS   ?= auto
# embedded needs no container engine; docker makes KIND clusters; auto takes docker where all of it is there.
LAB_RUNTIME ?= embedded
# What is installed here is a link to the sources: nothing is compiled, so no compiler need be fetched.
PIP    := PRAXIS_COMPILE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check

.DEFAULT_GOAL := help
.PHONY: help lab lab-down image compiled real-tools test test-slow test-real test-compiled test-long lint format bench bench-edge oracle clean

help: ## show this
	@grep -E '^[a-z-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 16

# What running needs, and what working on it needs beside that.
$(READY): pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' \
	  || { echo "Python 3.11 or newer is needed; say which one with: make PYTHON=python3.12 ..." >&2; exit 1; }
	@echo "preparing $(VENV) (once; a minute or two)"
	@$(PYTHON) -m venv $(VENV)
	@$(PIP) --editable .
	@touch $@

$(TOOLS): $(READY)
	@echo "installing the tools of development (once)"
	@$(PIP) --editable '.[dev]'
	@touch $@

# What the image is built on must have the Python that made its wheels.
IMAGES    := environments/grid-edge/images
GRID_BASE ?= python:$(shell $(PYTHON) -c 'import sys; print("%d.%d" % sys.version_info[:2])')-slim
export GRID_BASE

lab: $(READY) $(if $(filter-out embedded,$(LAB_RUNTIME)),image) ## bring the grid up, take a region away from it, show what happens
	@$(BIN)/grid-e2e run --config environments/grid-edge/forge.yaml --runtime $(LAB_RUNTIME) --only failover --keep

lab-down: $(READY) ## take the lab down again
	@$(BIN)/praxis-forge --config environments/grid-edge/forge.yaml down

# PRAXIS_COMPILE: 1 compiles the gateway or fails, 0 does not, auto does where there is a C compiler.
PRAXIS_COMPILE ?= auto
WHEEL := $(BIN)/python -m pip wheel --quiet --disable-pip-version-check

image: $(READY) ## make the wheels that the lab's image is built from (for Docker)
	@echo "making wheels in $(IMAGES)/wheelhouse"
	@rm -rf $(IMAGES)/wheelhouse
	@PRAXIS_COMPILE=$(PRAXIS_COMPILE) $(WHEEL) --wheel-dir $(IMAGES)/wheelhouse . \
	  || { [ $(PRAXIS_COMPILE) = auto ] && PRAXIS_COMPILE=0 $(WHEEL) --wheel-dir $(IMAGES)/wheelhouse .; }
	@ls $(IMAGES)/wheelhouse/praxis_grid-*-none-any.whl >/dev/null 2>&1 \
	  && echo "the gateway in it is interpreted: there is no C compiler, no Python.h or no mypy" \
	  || echo "the gateway in it is compiled"

# Unpacked where nothing else looks: a library beside the sources would be taken in their place.
NATIVE := .native/praxis
TESTED ?= tests/edge

compiled: $(TOOLS) ## compile the gateway into .native, for test-compiled and for measuring
	@rm -rf .native
	@PRAXIS_COMPILE=1 $(WHEEL) --no-deps --wheel-dir .native/wheel .
	@$(PIP) --no-deps --target $(NATIVE) .native/wheel/*.whl
	@ln -s $(CURDIR)/tests $(CURDIR)/environments $(CURDIR)/docs $(CURDIR)/pyproject.toml $(NATIVE)/
	@ln -s $(CURDIR)/../shared .native/shared
	@printf '#!/bin/sh\nPYTHONPATH=%s exec %s "$$@"\n' $(CURDIR)/$(NATIVE) $(CURDIR)/$(BIN)/python > .native/python
	@chmod +x .native/python

test-compiled: compiled ## run the gateway's tests against what was compiled: TESTED=tests/edge/wire for a part
	cd $(NATIVE) && $(CURDIR)/$(BIN)/python -m edge --version | grep compiled
	cd $(NATIVE) && $(CURDIR)/$(BIN)/python -m tests.run -q -n $(JOBS) --dist loadscope -m 'not long' $(TESTED)

PYTEST   := $(BIN)/python -m tests.run
PARALLEL := -n $(JOBS) --dist loadscope
REAL     := docker or kind or apiserver
# In a network namespace with no way out; a missing tool is a failure, not a skip.
ISOLATED := PRAXIS_TEST_DOCKER=require tests/real/isolated $(PYTEST)
# These mostly wait for one small cluster to boot, so two run at a time. Labs get the whole machine.
DRIVER   := tests/forge/host/clusters/test_kind.py tests/forge/host/clusters/test_leftovers_in_kind.py

test: $(TOOLS) ## run the tests that need neither root nor Docker
	$(PYTEST) $(PARALLEL) -m 'not (long or slow or $(REAL))'

test-slow: $(TOOLS) ## run the slower tests on the embedded runtime
	$(PYTEST) $(PARALLEL) -m 'slow and not (long or $(REAL))'

real-tools: $(TOOLS) ## install Docker, kind, Kubernetes and helm for test-real (Debian, as root)
	tests/real/install $(BIN)/python

test-real: real-tools ## run the tests on real Docker, kube-apiserver, helm and KIND (as root)
	$(ISOLATED) $(PARALLEL) -m '(docker or apiserver) and not (kind or long)'
	$(ISOLATED) -n 2 -m 'kind and not long' $(DRIVER)
	$(ISOLATED) -m 'kind and not long' $(addprefix --ignore=,$(DRIVER))

test-long: $(TOOLS) ## run test, test-slow and the exhaustive tests
	$(PYTEST) $(PARALLEL) -m 'not ($(REAL))'

lint: $(TOOLS) ## formatting, lint, types, import contracts
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

format: $(TOOLS) ## format the code
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

bench: $(TOOLS) ## run the benchmarks, side by side with a bare interpreter or a peer
	$(BIN)/python -m tests.bench

bench-edge: compiled ## run the gateway's benchmark against nginx and others, interpreted and compiled
	EDGE_BENCH_COMPILED=$(CURDIR)/.native/python $(BIN)/python -m tests.bench edge

oracle: $(TOOLS) ## replay recorded Kubernetes API answers, print each topic's share
	$(BIN)/python -m tests.kit.oracle

clean: ## remove the virtual environment and the caches
	rm -rf $(VENV) .native .pytest_cache .mypy_cache .ruff_cache .hypothesis .import_linter_cache
