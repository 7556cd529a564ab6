# Quorate. `make help` lists what there is. The virtual environment is .venv; nothing is installed outside of it, but for
# Debian packages that a target needs, and only when make is run by root.

PYTHON ?= python3
VENV := .venv
BIN := $(VENV)/bin
GENERATORS := $(VENV)/generators
NEWER_REDIS := $(VENV)/redis-8.8.0/bin/redis-server $(VENV)/valkey-9.1.0/bin/valkey-server
ARGS ?=
PROFILE := release
CORES := $(shell nproc 2>/dev/null || getconf _NPROCESSORS_ONLN)
# One worker more than cores, because clusters often wait. Each worker collects all tests, so the number has a limit.
WORKERS = $$(($(CORES) < 4 ? $(CORES) + 1 : 5))
PYTEST = $(BIN)/pytest --quiet --numprocesses $(WORKERS) --dist loadgroup --no-loadscope-reorder
IN_PYTHON := $(addprefix tests/,messages state folders runtime redis/gateway cli/test_gateway_command.py cli/test_gateway_tls.py)
SHORT_IN_PYTHON := $(IN_PYTHON) tests/redis/engine/test_service.py
TESTS_IN_PYTHON := $(IN_PYTHON) $(addprefix tests/,services redis/engine legacy/redis/test_format_1.py redis/migration auth client)
LONG_IN_PYTHON := $(patsubst %,tests/%.py,runtime/disk/test_changed_settings $(addprefix redis/gateway/test_,clients waiting))
DEBIAN_PYTHON := 3.13
NEWEST_PYTHON := 3.15
ON_OTHER_PYTHONS := tests/messages/test_codec.py tests/paper/test_4_2_normal_case.py tests/core/test_guard.py \
  tests/core/test_compiled_nesting.py tests/client/test_sync.py tests/end_to_end/objects/test_watch.py tests/repository/test_api_reference.py
OBJECTS := $(addprefix tests/,objects batteries locks testing legacy/objects)
SOME_OBJECTS := $(patsubst %,tests/objects/%.py,test_objects engine/test_direct_calls engine/test_direct_path containers/test_map_and_log \
  values/test_annotations determinism/test_agreed_values code/test_versions like_python/test_common_idioms wire/test_portable_frames)
# Cheap tests of the other dependencies, and of pydantic. `make random-scripts` runs the lowest lupa.
WITH_LOWEST_VERSIONS := $(patsubst %,tests/%.py,cli/test_commands monitor/test_endpoint monitor/test_status store/test_tree \
  redis/gateway/test_reading $(addprefix objects/validation/test_,releases constraints repeated_checks) objects/json/test_round_trip)
ALL_OBJECTS := $(OBJECTS) --ignore tests/objects/test_type_checking.py \
  --deselect tests/objects/code/test_imported_modules.py::test_a_backup_of_folders \
  --deselect tests/objects/like_python/test_generated_programs.py::test_a_fault_is_noticed
COSTLY_OBJECTS := tests/objects/schema tests/objects/like_python/test_generated_programs.py
on_python = $(LOCKED) tools/other_python.sh $(VENV) $(1) -m 'not long' --quiet $(ON_OTHER_PYTHONS) $(2)
LOCKED := PIP_CONSTRAINT=requirements.lock PIP_BUILD_CONSTRAINT=requirements.lock
# Without the native extension: tools/build_native.sh adds it, with the profile that the target needs.
INSTALL_QUORATE := QUORATE_NATIVE=0 $(BIN)/python -m pip install --quiet --disable-pip-version-check --editable
SHELL := /bin/bash
unexport PYTHONDONTWRITEBYTECODE # or each process compiles its modules again
.DEFAULT_GOAL := help

.PHONY: help up native native-checked wheels test test-full test-long lint site lock bench storage campaign chaos fuzz redis-py applications clean

help:  ## Show this list.
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/:[^#]*## /\t/' | expand -t 16

up: $(VENV)/.installed  ## Start a cluster and a Redis gateway; make up ARGS="--replicas 7" passes options to `quorate up`.
	@tools/build_native.sh $(VENV) release || export QUORATE_NATIVE_TOLD=1; exec $(BIN)/quorate up $(ARGS)

native: $(VENV)/.installed  ## Build the native extension, which makes Quorate several times as fast; QUORATE_NATIVE=0 does without.
	@tools/build_native.sh $(VENV) release

native-checked: $(VENV)/.installed  ## The same with overflow checks, as `make test-full` uses it.
	@tools/build_native.sh $(VENV) checked

wheels: $(VENV)/.installed native  ## Build the wheel in dist, for CPython 3.11 and later on Linux with this processor.
	@rm -rf dist && $(BIN)/python -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist . && ls dist

# Without a Rust toolchain (exit code 3) the tests run in Python, except in CI.
with_native = tools/build_native.sh $(VENV) $(1) || { [ $$? = 3 ] && [ "$$CI" != true ] && export QUORATE_NATIVE=0; } &&
FOR_TESTS := $(VENV)/.tests-compiled packages-for-test
ifeq ($(CI),true)
test test-full test-long test-long-part: newer-redis
endif

test: $(FOR_TESTS)  ## Lint, types and the quick tests, in about six minutes; ARGS goes to pytest.
	@$(call with_native,$(PROFILE)) $(PYTEST) --tier quick $(ARGS)

test-full: $(FOR_TESTS) $(GENERATORS)/.python  ## The rest of CI: clippy, costly tests with overflow checks, other Pythons, and the manual's site.
ifeq ($(ARGS),)
	@$(call with_native,checked) $(MAKE) --no-print-directory --jobs 2 $(PASSES)
else
	@$(call with_native,checked) $(PYTEST) --tier full $(ARGS)
endif

# Cluster tests import services and start threads, so they get their own processes. They run beside the other passes.
PASSES := test-with-clusters site test-without-native test-on-debian-python test-on-newest-python test-without-clusters
.PHONY: $(PASSES)

test-with-clusters: WORKERS = 2
test-with-clusters:
	@set -o pipefail; $(PYTEST) --tier full -m processes --durations 10 2>&1 | while IFS= read -r line; do echo "clusters: $$line"; done

# Classes get new processes. Their tests search the heap for clocks to patch, and the simulator's tests leave a large one.
test-without-clusters: WORKERS = $$(($(CORES) < 4 ? $(CORES) : 4))
test-without-clusters:
	$(PYTEST) --tier full -m 'not processes' --durations 10 $(addprefix --ignore ,$(OBJECTS))
	$(PYTEST) --tier full -m 'not processes' --durations 10 $(OBJECTS)

test-without-native:
	QUORATE_NATIVE=0 $(BIN)/pytest -m 'not processes and not long' --quiet $(SHORT_IN_PYTHON) $(addprefix --ignore ,$(LONG_IN_PYTHON))

test-on-debian-python:
	LOWEST=1 $(call on_python,$(DEBIAN_PYTHON),$(SOME_OBJECTS) $(WITH_LOWEST_VERSIONS))

test-on-newest-python:
	$(call on_python,$(NEWEST_PYTHON),$(ALL_OBJECTS) $(addprefix --ignore ,$(COSTLY_OBJECTS)))

test-long: $(FOR_TESTS) native-checked $(GENERATORS)/.others packages-for-deploy  ## What CI leaves out: long samples of seeds, attacks and small worlds.
	$(PYTEST) --tier long $(ARGS)
ifeq ($(ARGS),)
	QUORATE_NATIVE=0 $(PYTEST) -m 'not processes' $(TESTS_IN_PYTHON)
	$(call on_python,$(DEBIAN_PYTHON),$(ALL_OBJECTS))
	$(call on_python,$(NEWEST_PYTHON),$(ALL_OBJECTS))
endif

.PHONY: test-long-part test-other-pythons audit
COMMIT = $(shell git rev-parse --short=12 HEAD 2>/dev/null || echo 0)
PART = --tier long --part $(COMMIT)
if_in_part = ! $(BIN)/pytest $(PART) --collect-only $(1) >/dev/null || $(MAKE) --no-print-directory $(2)
test-long-part: $(FOR_TESTS) native-checked $(GENERATORS)/.python  ## The twentieth of the long tests that the commit's hash chooses; COMMIT=HASH takes that of another.
	@echo "to repeat this part of the long tests: make test-long-part COMMIT=$(COMMIT)"
	@$(call if_in_part,tests/http/test_clients.py,$(GENERATORS)/.others)
	@$(call if_in_part,tests/end_to_end/operations/test_alerts.py tests/monitor/test_deploy.py,packages-for-deploy)
	$(PYTEST) $(PART) --durations 5 $(ARGS)

test-other-pythons: $(FOR_TESTS) native-checked  ## Classes, rules and the client on the versions of Python that CI leaves out.
	$(call on_python,3.12,$(ALL_OBJECTS))
	$(call on_python,3.14,$(ALL_OBJECTS))

# pip-audit has its own environment, so that it changes none of the versions that tests run with.
audit: | $(BIN)/python  ## Look up known vulnerabilities of the Python packages in requirements.lock.
	@$(BIN)/python -m venv $(VENV)/audit
	@$(VENV)/audit/bin/pip install --quiet --disable-pip-version-check --upgrade pip-audit
	$(VENV)/audit/bin/pip-audit --strict --disable-pip --no-deps --requirement requirements.lock $(ARGS)

lint: $(FOR_TESTS)  ## Lint, format and types of Python and Rust, and the rules of architecture and manual.
	@$(call with_native,$(PROFILE)) $(PYTEST) -m 'not long and not processes' tests/repository

site: $(VENV)/.installed-for-development  ## Build the manual as a searchable site in build/site; fails on a broken link or anchor.
	$(BIN)/python tools/build_site.py

lock: $(VENV)/.installed  ## Renew requirements.lock, the versions that tests run with; ARGS="--upgrade-package redis" renews one.
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check "uv>=0.14,<0.15"
	$(BIN)/uv pip compile --quiet --system-certs --universal --python-version 3.11 --no-annotate --custom-compile-command 'make lock' \
	  --extra test --extra bench --group build $(or $(ARGS),--upgrade) --output-file requirements.lock pyproject.toml

bench: $(VENV)/.installed-for-development native packages-for-bench  ## Quorate beside its peers, in at most 18 minutes; writes build/RESULTS.md; ARGS="--list" shows the parts.
	$(BIN)/python -m benchmarks $(ARGS)

storage: $(VENV)/.installed-for-development native  ## What a million keys cost: disk writes, memory, a restart and a state transfer.
	$(BIN)/python -m benchmarks --only large-state $(ARGS)

campaign: $(VENV)/.installed-for-development  ## Ten minutes of simulated worlds; goes on where the last one ended; report in build/campaign.
	$(BIN)/quorate campaign --seconds 600 --output build/campaign --mix $(ARGS)

chaos: $(VENV)/.installed packages-for-chaos  ## Ten minutes of kills, pauses, cut links and damaged files for real processes; ARGS="--seconds 60 --seed 7".
	nice -n 10 $(BIN)/quorate chaos --seconds 600 $(ARGS)

.PHONY: soak
soak: $(VENV)/.installed-for-development native  ## An hour at full load, in which memory, descriptors and disk must not grow; ARGS="redis --minutes 20".
	$(BIN)/python -m tools.soak.run $(ARGS)

fuzz: $(VENV)/.installed-for-development  ## Ten minutes of bytes that nobody meant, for all that reads some; ARGS="--seconds 60 replica" chooses.
	@$(BIN)/python -c 'import atheris' 2>/dev/null || $(INSTALL_QUORATE) '.[fuzz]' || true
	cd tests && ../$(BIN)/python -m fuzz.run $(ARGS)

.PHONY: like-python
like-python: $(VENV)/.installed-for-development native  ## 20,000 generated programs in a service and in plain Python; ARGS="--first 7 --count 1" chooses.
	cd tests && nice -n 10 ../$(BIN)/python -m objects.like_python.run $(ARGS)

.PHONY: newer-redis
newer-redis: $(NEWER_REDIS)  ## Fetch Redis 8.8 and Valkey 9.1 from conda-forge; tests compare with them what Debian's Redis 7.0 lacks.

$(NEWER_REDIS): | $(BIN)/python
	@type -P micromamba >/dev/null || { echo "$(@F) comes from conda-forge: install micromamba" >&2; exit 1; }
	micromamba create --quiet --yes --prefix $(abspath $(@D)/..) --override-channels --channel conda-forge \
	  $(subst -,-server=,$(notdir $(abspath $(@D)/..)))

redis-py: $(VENV)/.installed  ## redis-py's own tests against a cluster of four, in ten minutes; ARGS="-k lock" chooses.
	nice -n 10 $(BIN)/python tools/redis_py.py $(ARGS)

applications: $(VENV)/.installed  ## Celery, BullMQ and others that use Redis, unchanged, while the primary is killed; ARGS="celery bullmq" chooses.
	@[ "$$CI" != true ] || type -P npm go mvn javac sidekiq >/dev/null || $(call apt_install,npm golang maven default-jdk-headless ruby-sidekiq)
	@nice -n 10 $(BIN)/python tools/applications/run.py $(ARGS)

.PHONY: nfs-guest packages-for-nfs-guest
nfs-guest: $(VENV)/.installed native packages-for-nfs-guest  ## pjdfstest through the NFS gateway, with Linux' own client in qemu; ARGS="crashes mounts programs own_mount andrew" runs others.
	@PATH="$$PATH:$(BIN)" type -P pjdfstest >/dev/null || cargo install --quiet --debug --root $(VENV) --version 0.2.2 pjdfstest
	@PATH="$$PATH:$(abspath $(BIN))" $(BIN)/python -m tools.nfs_guest.run $(ARGS)

.PHONY: random-scripts
random-scripts: $(VENV)/.installed-for-development native  ## 100,000 random Lua scripts at replicas with other hash seeds, libraries and free memory; ARGS=5000 runs fewer.
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --upgrade --no-deps --target $(VENV)/oldest lupa==2.4 hiredis==3.1.0 msgspec==0.19.0
	@QUORATE_RANDOM_SCRIPTS=$(or $(ARGS),100000) QUORATE_OTHER_LIBRARIES=$(abspath $(VENV)/oldest) nice -n 10 $(BIN)/pytest -q -s tests/redis/engine/test_random_scripts.py

.PHONY: rolling-upgrade
rolling-upgrade: $(VENV)/.installed native  ## Upgrade a cluster of an earlier commit under load, and check that nothing is lost; ARGS="--from COMMIT".
	@$(BIN)/python tools/rolling_upgrade.py $(ARGS)

.PHONY: http-clients
http-clients: $(FOR_TESTS) native $(GENERATORS)/.others  ## Clients in Python, TypeScript, Java and Go against the HTTP gateway behind nginx, and schemathesis.
	$(BIN)/pytest tests/http/test_clients.py $(ARGS)

# The generators of OpenAPI clients. Those in Python have their own environment, as they need other versions than the lock's.
$(GENERATORS)/.python: | $(BIN)/python
	@$(BIN)/python -m venv $(GENERATORS)
	@$(GENERATORS)/bin/pip install --quiet --disable-pip-version-check openapi-python-client==0.29.1
	@touch $@

$(GENERATORS)/.others: $(GENERATORS)/.python
	@type -P npm >/dev/null || $(call apt_install,nodejs npm)
	@{ type -P mvn && type -P javac; } >/dev/null || $(call apt_install,maven default-jdk-headless)
	@type -P go >/dev/null || $(call apt_install,golang-go)
	@$(GENERATORS)/bin/pip install --quiet --disable-pip-version-check schemathesis==4.32.5
	@npm install --silent --prefix $(GENERATORS) openapi-typescript@7.13 openapi-fetch@0.17 typescript@5.9 @types/node@20
	@mvn --quiet --batch-mode dependency:copy -Dartifact=org.openapitools:openapi-generator-cli:7.27.0 \
	  -DoutputDirectory=$(abspath $(GENERATORS)) -Dmdep.stripVersion
	@touch $@

.PHONY: deploy-check packages-for-deploy
deploy-check: $(VENV)/.installed-for-development packages-for-deploy  ## Check the files in deploy with the programs that read them.
	$(BIN)/pytest tests/monitor/test_deploy.py $(ARGS)

packages-for-deploy: $(GENERATORS)/.python packages-for-chaos
	@type -P promtool vde_switch wirefilter docker-compose systemd-analyze >/dev/null || \
	  $(call apt_install,prometheus vde-switch vde-wirefilter docker-compose systemd)
	@[ -x $(GENERATORS)/bin/kubernetes-validate ] || $(GENERATORS)/bin/pip install --quiet --disable-pip-version-check kubernetes-validate

.PHONY: machines-check packages-for-machines
machines-check: packages-for-machines $(if $(filter systemd,$(ARGS)),,build/kubernetes/bin/kubectl) wheels  ## As root: the deployment guide under systemd and Kubernetes, while a client writes; ARGS="systemd --keep" keeps the machines.
	@$(BIN)/python -m tools.machines.run $(ARGS)

packages-for-machines:
	@[ "$$(id -u)" = 0 ] || { echo "the machines need root" >&2; exit 1; }
	@type -P debootstrap systemd-nspawn ip pgrep >/dev/null || $(call apt_install,debootstrap systemd-container iproute2 procps)

build/kubernetes/bin/kubectl:
	@type -P micromamba >/dev/null || { echo "Kubernetes comes from conda-forge: install micromamba, or give ARGS=systemd" >&2; exit 1; }
	micromamba create --quiet --yes --prefix $(abspath build/kubernetes) --override-channels --channel conda-forge kubernetes-{server,client}=1.34 etcd

.PHONY: sites-check
sites-check: $(VENV)/.installed-for-development native-checked packages-for-deploy  ## As root: four replicas in network namespaces with delays; faults, their alerts in Prometheus, and a rolling restart.
	$(BIN)/pytest tests/end_to_end/operations/test_alerts.py $(ARGS)

# Others' tests of file systems: from the PATH, or else built into the virtual environment.
with_judge = export PATH="$$PATH:$(abspath $(VENV))/judges/bin"; \
  type -P $(1) >/dev/null || cargo install --debug --root $(VENV)/judges $(1)@$(2) || exit; cd tests &&

.PHONY: mount-pjdfstest mount-fsx
mount-pjdfstest: $(VENV)/.installed-for-development native  ## pjdfstest's cases of POSIX on a FUSE mount, as root; ARGS="rename chmod" chooses.
	@$(call with_judge,pjdfstest,0.2.2) $(abspath $(BIN))/python -m files.fuse.judges pjdfstest $(ARGS)

mount-fsx: $(VENV)/.installed-for-development native  ## 200,000 operations of fsx on a FUSE mount while replicas are killed or turn traitor; ARGS="--operations 5000 --seed 7".
	@$(call with_judge,fsx,0.3.2) $(abspath $(BIN))/python -m files.fuse.judges fsx $(ARGS)

clean:  ## Remove the virtual environment and what tools have cached. Clusters' folders stay.
	@[ ! -d build/machines/share ] || tools/machines/machines.sh down
	rm -rf $(VENV) .mypy_cache .ruff_cache .pytest_cache .hypothesis build dist
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# ---------------------------------------------------------------------------------------------- Python packages

$(VENV)/.installed: pyproject.toml | $(BIN)/python
	@echo "installing Quorate and its dependencies into $(VENV)"
	@$(INSTALL_QUORATE) .
	@touch $@

$(VENV)/.installed-for-development: pyproject.toml requirements.lock | $(BIN)/python
	@echo "installing Quorate, its dependencies and its tests' into $(VENV)"
	@$(LOCKED) $(INSTALL_QUORATE) '.[test,bench]'
	@touch $@ $(VENV)/.installed

# Fill the bytecode cache once, so that the workers do not all compile the tests. The test run reports collection errors.
$(VENV)/.tests-compiled: $(VENV)/.installed-for-development
	@echo "compiling the tests"
	@QUORATE_NATIVE=0 $(BIN)/pytest --collect-only >/dev/null; touch $@

$(BIN)/python:
	@[ $(PYTHON) != python3 ] || type -P python3 >/dev/null || $(call apt_install,python3 python3-venv ca-certificates)
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	  { echo "Quorate needs Python 3.11 or newer; name one: make PYTHON=/path/to/python3.11" >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || $(call apt_install,python3-venv)
	@$(PYTHON) -m venv $(VENV)

# ---------------------------------------------------------------------------------------------- Debian packages

.PHONY: packages-for-test packages-for-bench packages-for-chaos

packages-for-test:
	@tools/install_test_tools.sh

packages-for-chaos:
	@type -P ip >/dev/null || [ "$$(id -u)" != 0 ] || $(call apt_install,iproute2)  # else what needs it is skipped

NFS_GUEST_PACKAGES := qemu-system-x86 busybox-static kmod socat libtirpc3 netbase git
packages-for-nfs-guest:
	@dpkg --status $(NFS_GUEST_PACKAGES) >/dev/null 2>&1 || $(call apt_install,$(NFS_GUEST_PACKAGES))

packages-for-bench:
	@{ type -P redis-server && type -P redis-benchmark; } >/dev/null || $(call apt_install,redis-server redis-tools)
	@type -P etcd >/dev/null || $(call apt_install,etcd-server) || $(call apt_install,etcd)

apt_install = { . tools/debian.sh; apt_install $(1); }
