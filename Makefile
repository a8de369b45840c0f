# Everything sets itself up in .venv; the Python of .python-version, with venv and pip, is enough.
PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?= python$(PYTHON_VERSION)
VENV := .venv
BIN := $(VENV)/bin
INTERPRETER := $(VENV)/pyvenv.cfg
RUNTIME := $(VENV)/.runtime
READY := $(VENV)/.ready
EXTRAS := $(VENV)/.extras
# make clears and pins only an environment that it created, which has this file. Any other one is the user's.
CREATED := $(VENV)/.created-by-make
IS_USERS := $(shell test ! -e $(CREATED) && ls -A $(VENV) 2> /dev/null | head -1)
# An environment from uv has no pip.
PIP_INSTALL = $(shell if $(BIN)/python -c 'import pip' 2> /dev/null; then echo $(BIN)/python -m pip install; \
  elif command -v uv > /dev/null; then echo uv pip install --python $(BIN)/python; \
  else echo $(PYTHON) -m pip --python $(BIN)/python install; fi)
INSTALL = $(PIP_INSTALL) --quiet $(if $(IS_USERS),,--constraint constraints.txt) --editable
NEWEST := build/newest
PEERS := build/peers
PEERS_PYTHON := python3.12
CUDA := build/cuda
NVCC := nvidia-cuda-nvcc==13.5.37 nvidia-nvvm==13.5.37
IS_SUPPORTED = $(1) -V 2> /dev/null | grep -qF 'Python $(PYTHON_VERSION).'
REQUIRE_PYTHON = { $(call IS_SUPPORTED,$(PYTHON)) || { echo "PYTHON=$(PYTHON) is missing, or is not Python $(PYTHON_VERSION)," \
  "the newest for which Ray has a build. Install that, as with 'uv python install $(PYTHON_VERSION)', or name it with PYTHON=" >&2; false; }; }
SAME_PYTHON = $(if $(filter file,$(origin PYTHON)),true,test "$$($(PYTHON) -V)" = "$$($(BIN)/python -V)")
QUICK := -m "not slow" --ignore=tests/pytorch
SHARD = $(shell .ci/choose-shard)
BATCHES = $(addprefix $(shell date +%Y%m%d),0 1 2 3)
MAIN_JOB := optimizer=adag workers=16

.PHONY: help run test test-ci test-all test-gpu-compile run-newest pins check-pins fuzz chaos plots lint docs images speed thesis reproduce benchmark clean FORCE
.DEFAULT_GOAL := $(READY)

ifneq ($(IS_USERS),)
$(INTERPRETER): FORCE
	@{ $(call IS_SUPPORTED,$(BIN)/python) && $(SAME_PYTHON); } > /dev/null 2>&1 || { \
	  echo "VENV=$(VENV): its Python is missing, unsupported, or not the one that PYTHON= names. make did not create it," \
	    "and leaves it alone; remove it, or name another folder, as in VENV=build/venv" >&2; exit 1; }

$(RUNTIME): $(INTERPRETER) pyproject.toml
	@echo "Using your own $(VENV): make adds missing packages to it, without the versions of constraints.txt"
	@test -x $(BIN)/distopt || $(INSTALL) .
	@touch $@
else
# An existing environment stays, unless it is broken, its Python does not suit, or PYTHON= names another one.
$(INTERPRETER): FORCE
	@{ $(call IS_SUPPORTED,$(BIN)/python) && $(BIN)/python -c 'import pip' && $(SAME_PYTHON); } > /dev/null 2>&1 \
	  || { $(REQUIRE_PYTHON) && echo "Creating $(VENV) with $$($(PYTHON) -V)" \
	    && $(PYTHON) -m venv --clear --without-pip $(VENV) && touch $(CREATED) && $(PYTHON) -m venv $(VENV); }

$(RUNTIME): $(INTERPRETER) pyproject.toml constraints.txt
	@echo "Installing distopt with JAX, Ray and its other dependencies into $(VENV); the first time, this takes a few minutes"
	@$(BIN)/python -m pip install --quiet --upgrade pip
	$(INSTALL) .
	@touch $@
endif

$(READY): $(RUNTIME)
	@echo "Installing the tools for tests and documentation into $(VENV); the first time, this takes a few minutes"
	$(INSTALL) '.[dev]'
	@touch $@

$(EXTRAS): $(READY)
	@echo "Installing PyTorch and transformers into $(VENV); with CUDA libraries, this downloads several GB"
	$(INSTALL) '.[hf]'
	@touch $@

# Flower needs its own version of Ray, and pfl an older Python.
$(PEERS)/.ready: scripts/bench/peers/requirements.txt
	$(PEERS_PYTHON) -m venv $(PEERS)
	$(PEERS)/bin/python -m pip install --quiet --requirement $<
	touch $@

# XLA's CUDA compiler, in JAX's version. It stays out of the environment, where distopt would look for GPUs because of it.
$(CUDA)/.ready: $(RUNTIME)
	rm -rf $(CUDA)
	version=$$($(BIN)/python -c 'from importlib.metadata import version; print(version("jaxlib"))') \
	  && $(PIP_INSTALL) --quiet --no-deps --target $(CUDA) jax-cuda13-plugin==$$version jax-cuda13-pjrt==$$version $(NVCC)
	touch $@

help:  ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-18s%s\n", $$1, $$2 }' Makefile

run: $(RUNTIME)  ## the README's first run: ADAG on the digits, with 16 workers on real processes
	$(BIN)/distopt run $(MAIN_JOB)

test: $(READY)  ## the tests that are not slow, with every command and launcher, one real Ray run and a browser
	DISTOPT_TESTS_XLA_LEVEL=0 $(BIN)/python -m pytest -n 2 $(QUICK)

test-ci: $(EXTRAS)  ## what CI adds to `make test`: PyTorch, the laws, and a tenth of the slow tests; SHARD=0 to 9 names it
	$(BIN)/python -m pytest -n 2 --ci-shard=$(SHARD)

test-all: $(EXTRAS)  ## every test; about three hours on two cores
	$(BIN)/python -m pytest -n 2

test-gpu-compile: $(READY) $(CUDA)/.ready  ## compile programs for an A100, which needs Linux and 600 MB of packages, but no GPU
	PYTHONPATH="$(abspath $(CUDA))" XLA_FLAGS="--xla_gpu_cuda_data_dir='$(abspath $(CUDA))/nvidia/cu13'" JAX_PLATFORMS=cpu \
	  JAX_ENABLE_COMPILATION_CACHE=false $(BIN)/python -m pytest -n 2 -rP tests/gpu/compile_*.py

run-newest:  ## the main job with the newest release of every dependency
	@$(REQUIRE_PYTHON)
	$(PYTHON) -m venv --clear $(NEWEST)
	$(NEWEST)/bin/python -m pip install --quiet .
	$(NEWEST)/bin/distopt doctor
	$(NEWEST)/bin/distopt run --info defaults > /dev/null
	$(NEWEST)/bin/distopt run $(MAIN_JOB) output=$(NEWEST)/results

# The CUDA libraries stay unpinned: PyTorch's versions of them would also bind those who install only JAX's CUDA build.
pins:  ## update constraints.txt after a change of pyproject.toml; UPGRADE=--upgrade takes the newest releases
	@test -x $(BIN)/uv || $(MAKE) $(READY)
	mkdir -p build && cp constraints.txt build/constraints.txt
	$(BIN)/uv pip compile --quiet pyproject.toml --extra dev --extra hf --universal $(UPGRADE) \
	  --python-version $(PYTHON_VERSION) --no-annotate --custom-compile-command 'make pins' --output-file build/constraints.txt
	grep -vE '^(nvidia-|cuda-)' build/constraints.txt > constraints.txt

check-pins: $(READY)  ## whether constraints.txt resolves for every supported platform
	$(BIN)/python -m scripts.check_pins

fuzz: $(READY)  ## damaged files and strange settings for half an hour, and as long the laws on 1,000 drawn configurations
	DISTOPT_FUZZ=many $(BIN)/python -m pytest tests/fuzz tests/laws/test_answers.py
	mkdir -p build && for batch in $(BATCHES); do \
	  DISTOPT_TESTS_XLA_LEVEL=0 $(BIN)/python -m tests.laws.campaign build/laws-$$batch.jsonl $$batch || failed=1; done; exit $${failed:-0}

chaos: $(READY)  ## every optimizer trains while its processes are killed and its messages lost; resumable
	$(BIN)/python -m scripts.chaos --page

plots: $(RUNTIME)  ## the figures and the comparison table of the runs and tunings under results/, tuning/ and study/
	folders=$$(find $(wildcard results tuning study) -name run.json | cut -d/ -f1 | uniq); \
	for folder in $${folders:-results}; do $(BIN)/distopt plot $$folder || failed=1; done; exit $${failed:-0}

lint: $(READY)  ## style, types, what may import what, and the image
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports --no-logo
	$(BIN)/hadolint docs/examples/cluster/Dockerfile

docs: $(READY)  ## the documentation, into site/
	$(BIN)/python -m scripts.references
	$(BIN)/python -m sphinx -W -q -c docs . site
	@echo site/docs/index.html

images: $(READY)  ## every image of the manual, from the commands on its pages: about half an hour; needs Chromium
	rm -rf build/images
	$(BIN)/python -m scripts.images

speed: $(EXTRAS)  ## speed and memory, also beside other libraries if they can be installed; about two hours; resumable
	-$(MAKE) $(PEERS)/.ready
	$(BIN)/python -m scripts.bench --publish

thesis: $(READY)  ## the thesis at full size: makes the runs that results/published/thesis lacks (all: 7 hours on two cores); resumable
	$(BIN)/python -m scripts.thesis

reproduce: $(EXTRAS)  ## published results of others: makes the runs that results/published/reproductions lacks (all: 50 minutes on two cores); resumable
	$(BIN)/python -m scripts.reproduce
	$(BIN)/python -m scripts.reproduce.long_training

benchmark: $(READY)  ## the controls, baselines, challenges and finalists that the packaged benchmark lacks (all: about 15 hours on two cores); resumable
	$(BIN)/python -m scripts.benchmark

clean:  ## remove what make has installed and built
	rm -rf $(if $(IS_USERS),,$(VENV)) build dist *.egg-info
