# `make test-changed` checks an edit, `.ci/run` a change, and `make test-all` a release. `make help` lists all targets.
# The build tools and Node.js itself come from node_modules, which npm on Node.js 26 or later can install.
# On macOS, Node.js 26 must be on the PATH.
SHELL := /bin/bash
export PATH := $(CURDIR)/node_modules/.bin:$(PATH)
.DEFAULT_GOAL := help
wasm := src/store/blocks/wasm/summarise.wasm src/store/packs/wasm/pack.wasm src/query/vector/wasm/operators.wasm
manual := ui/manual/dist/index.html
.PHONY: help dev install build dist image tools check format test test-changed test-all test-deep test-ui test-packages test-containers interop exporter-retries pictures unit sim plant-seeds model soak fuzz bench bench-scale starts profile demo docs

help: ## list these targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

install: node_modules/.package-lock.json ui/dist/index.html $(manual) $(wasm) ## install the dependencies, and build the web UI, the manual and the WebAssembly modules

# npm writes this file last, so it is older than package-lock.json exactly when something has to be installed.
node_modules/.package-lock.json: package-lock.json
	@command -v npm >/dev/null || { echo 'npm is missing: install Node.js 26 or later first.' >&2; exit 1; }
	@echo 'installing the dependencies'
# Errors go to stderr. On stdout, npm only announces `postprepare`, which does nothing under make.
	@BUILT_BY_MAKE=yes npm ci --no-audit --no-fund --no-update-notifier --loglevel=error >/dev/null
	@bin/pinned-node --version >/dev/null
	@touch $@

$(wasm): node_modules/.package-lock.json $(wildcard src/*/*/wasm/*.ts src/*/*/*-constants.ts) src/otlp/span-tags.ts
	@npm run --silent build:wasm
	@touch $(wasm)

ui/dist/index.html: node_modules/.package-lock.json $(shell find ui \( -path ui/dist -o -path ui/manual \) -prune -o -type f -print) $(wildcard src/common/*.ts src/otlp/*.ts src/otlp/agents/*.ts)
	@echo 'building the web UI'
	@npm run --silent build:ui
	@touch $@

# The directory docs/ is listed too, because its time changes when a page is removed.
$(manual): node_modules/.package-lock.json docs/. CHANGELOG.md SECURITY.md $(wildcard docs/* packaging/manual/* ui/*.* ui/manual/*.* src/common/*.ts) $(shell find cluster -type f)
	@echo 'building the manual'
	@npm run --silent build:manual
	@touch $@

build: install lib/quorate.js ## bundle the program as plain JavaScript in lib/, the input of all packages

lib/quorate.js: node_modules/.package-lock.json ui/dist/index.html $(manual) $(wasm) $(shell find src packaging -name '*.ts')
	@npm run --silent build
	@touch $@

dist: build ## build the npm package, Linux archives, Debian packages, Helm chart, manual and checksums in dist/
	@BUILT_BY_MAKE=yes packaging/dist.sh

image: build ## build the container image `quorate`; BASE=image overrides the base image, which must have glibc and libstdc++
	@BUILT_BY_MAKE=yes packaging/dist.sh image
	@docker build --tag quorate $(if $(BASE),--build-arg BASE=$(BASE)) --file Dockerfile dist/image

tools: ## install the Debian packages that the deep tests need (strace, faketime, etcd-server and others), as root or with sudo
	@test/tooling/debian-tools

# The checks run in parallel, and the output of each is grouped, except with the make 3.81 of macOS.
check: install ## check types, lint, formatting, unused code and module layering
	@$(MAKE) --silent --jobs=4 $(if $(filter output-sync,$(.FEATURES)),--output-sync=target) check-types check-lint check-format check-unused

# `make test-changed` sets CHECKED_FILES, to lint and format only the changed files.
check-lint check-format:
	@npm run --silent $(subst -,:,$@) -- $(if $(CHECKED_FILES),--no-error-on-unmatched-pattern $(CHECKED_FILES))

check-%:
	@npm run --silent check:$*

format: install ## format all files
	@npm run --silent format

docs: install ## regenerate the reference pages and the OpenAPI document
	@npm run --silent docs

dev: install ## run three local nodes with sample traces and the web UI, until Ctrl-C
	@echo 'starting the nodes'
	@bin/quorate dev --sample

# Passes a variable to a program as a flag, if it is set: $(call flag,SEED,--seed).
flag = $(if $($1),$2 $($1))
run-tests = node test/tooling/run-tests.ts $(call flag,SLOWEST,--slowest)

test: check ## run the checks and the quick tests; FULL=1 runs all unit, simulator and end-to-end tests, as in CI; SEED=n sets the seed; SLOWEST=n lists the n slowest files
	@$(run-tests) unit sim stories $(if $(FULL),,--quick)

test-changed: install ## run the checks and the tests closest to the uncommitted changes; BASE=commit adds the commits since then; FULL=1 runs every affected test
	@node test/tooling/run-changed.ts $(call flag,BASE,--base) $(if $(FULL),--full)

test-all: tools install ## run every suite, as required before a release, resuming an interrupted run; JOBS=n runs n jobs at once, FRESH=1 starts over, SEED=n, ONLY=part of a job name
	@node test/tooling/pipeline/run-all.ts $(if $(FRESH),--fresh) $(call flag,JOBS,--jobs) $(call flag,ONLY,--only)

unit: install ## run only the unit tests; ONLY=part of a path
	@$(run-tests) unit $(call flag,ONLY,--only)

test-deep: tools install ## run the slow tests: system tests, planted bugs, and property tests with more inputs; ONLY=part of a path, SEED=n
	@$(run-tests) deep $(call flag,ONLY,--only)

test-ui: install ## test the web UI against real nodes in Chromium, which is installed if missing
	@test/tooling/debian-tools chromium
	@$(run-tests) browser

test-packages: build ## install and test each package outside the checkout (arm64 runs under emulation)
	@test/tooling/debian-tools packages
	@BUILT_BY_MAKE=yes LEVEL=1 packaging/dist.sh
	@$(run-tests) packages
	@echo 'running one end-to-end scenario against the packaged build'
	@tar -xzf dist/quorate-*-linux-$(if $(filter aarch64,$(shell uname -m)),arm64,amd64).tar.gz -C dist
	@PROGRAM=$$(echo $(CURDIR)/dist/quorate-*/bin/quorate) $(run-tests) stories --only leader-killed

test-containers: install ## test the container image with a partition, a memory limit and a rolling upgrade; starts a Docker engine if run as root on Debian
	@test/tooling/with-docker $(run-tests) containers

interop: install ## test against real clients and servers, such as Jaeger, Zipkin, Kubernetes and the OpenTelemetry SDKs; requires Go, Maven, Python, Cargo and micromamba, and skips a test whose peer cannot be installed; ONLY=part of a path
	@test/tooling/debian-tools interop
	@$(run-tests) interop $(call flag,ONLY,--only)

exporter-retries: install ## report how many spans each OpenTelemetry exporter loses during overload, a restart and an outage
	@node test/interop/exporter-retries.ts

pictures: install ## save screenshots of every UI view to pictures/, in both themes and at four widths, and update those in docs/; ONLY=map,odd-map selects views, ONLY=docs only updates docs/
	@test/tooling/debian-tools pictures
	@node test/tooling/pictures.ts $(call flag,ONLY,--only)

sim: install ## run the simulator: SEED=n, with VERBOSE=1 or TIMELINE=file.json; SEEDS=n or FOR=seconds of fresh seeds, with KEEP_GOING=1 to continue after failures; MODES=1 switches between cp and ap; FEATURES=archive,no-tenants forces features on or off; PLANT=id runs a planted bug, PLANT= lists them
	@node test/sim/main.ts $(call flag,SEED,--seed) $(call flag,SEEDS,--seeds) \
	  $(call flag,FOR,--seconds) $(call flag,FROM,--from) $(call flag,JOBS,--jobs) $(call flag,NODES,--nodes) \
	  $(call flag,FAULT_MS,--fault-ms) $(call flag,FEATURES,--features) $(call flag,ONLY,--only) $(call flag,TIMELINE,--timeline) \
	  $(if $(filter undefined,$(origin PLANT)),,--plant='$(PLANT)') $(if $(MODES),--modes) $(if $(VERBOSE),--verbose) \
	  $(if $(KEEP_GOING),--keep-going)

plant-seeds: install ## find and record a seed that catches each planted bug; ONLY=id,id selects bugs, SEEDS=1000 bounds the search
	@node test/sim/find-plant-seeds.ts $(call flag,ONLY,--only) $(call flag,SEEDS,--seeds) $(call flag,JOBS,--jobs)

model: build ## run the model-based system test: SEED=n replays one sequence; SEEDS=n runs many, with FROM=first seed, JOBS=n, KEEP_GOING=1; WITHOUT=operation,... omits operations; PROGRAM=path tests another build
	@node test/model/main.ts $(call flag,SEED,--seed) $(call flag,SEEDS,--seeds) $(call flag,FROM,--from) \
	  $(call flag,JOBS,--jobs) $(call flag,WITHOUT,--without) $(if $(KEEP_GOING),--keep-going)

soak: build ## run three nodes with every feature enabled under kills and pauses, and check for lost data and leaks; MINUTES=120, SEED=n, KEEP=1 keeps the data of a passing run, PLANT=spans|records plants a loss, PROGRAM=path tests another build
	@test/tooling/debian-tools soak
	@node test/soak/main.ts $(call flag,MINUTES,--minutes) $(call flag,SEED,--seed) $(call flag,PLANT,--plant) $(if $(KEEP),--keep)

fuzz: install ## fuzz the decoders against each other, by default for a minute; FOR=seconds or INPUTS=n, SEED=n, TARGET=wire|json|merge|frames|logs
	@node test/fuzz/main.ts $(call flag,TARGET,--target) $(call flag,SEED,--seed) $(call flag,INPUTS,--inputs) \
	  $(call flag,FOR,--seconds)

bench: install ## run the benchmarks, of which ONLY=fleet is the headline one; ROUNDS=5, SECONDS=10, SPANS=n stored, PACK_AFTER=30s for default nodes, ONLY=fleet,load,steady,small,modes,lock,events,gateway,failover,latency,archive,archive-backlog,beside-archive,deletion,alerts,packs,peers,day,tenants; for fleet, PARTS=everyday,further,clients,gateway,live and SEED=n; for packs, PARTS=size,ingest; for peers, PARTS=cpu,packed,restart,recent; for day, MESSY=1; for fleet and day, COPY_BASELINE=1; for fleet, peers and day, QUERIES=text and DIR=directory to keep the stores in; for those and small, VICTORIA_TRACES=binary and PROGRAM=a package's bin/quorate; for those, packs and tenants, BASELINE=another checkout; for packs, peers and day, RECORDING=file
	@node bench/main.ts $(call flag,ROUNDS,--rounds) $(call flag,SECONDS,--seconds) $(call flag,SPANS,--spans) \
	  $(call flag,KILLS,--kills) $(call flag,NODES,--nodes) $(call flag,ONLY,--only) $(call flag,DIR,--dir) \
	  $(call flag,PARTS,--parts) $(call flag,RECORDING,--recording) $(call flag,BASELINE,--baseline) \
	  $(call flag,PACK_AFTER,--pack-after) $(call flag,VICTORIA_TRACES,--victoria-traces) $(if $(QUERIES),--queries '$(QUERIES)') \
	  $(call flag,SEED,--seed) $(call flag,PROGRAM,--program) $(if $(MESSY),--messy) $(if $(COPY_BASELINE),--copy-baseline)

bench-scale: install ## measure how memory, queries and operations grow from 30 to 300 million spans, resuming an interrupted run; SPANS=n,n, DIR=directory to keep the run in, DISK_PERCENT=50
	@node bench/scale/main.ts $(call flag,SPANS,--spans) $(call flag,DIR,--dir) $(call flag,DISK_PERCENT,--disk-percent)

starts: build ## measure node startup time and memory, from the sources and from a package; ROUNDS=10
	@node bench/starts.ts $(call flag,ROUNDS,--rounds)

profile: install ## profile the leader's CPU at peak load, producing an HTML flame graph and a text summary; SECONDS=10, FORMAT=json
	@node bench/profiling/profile.ts $(call flag,SECONDS,--seconds) $(call flag,FORMAT,--format) $(call flag,OUT,--out)

demo: install ## kill the leader under load, and verify that no acknowledged span is lost; KEEP=1 keeps the cluster running until Ctrl-C, MODE=ap demonstrates a partition instead
	@node demo/$(if $(filter ap,$(MODE)),mode-ap,main).ts $(if $(KEEP),--keep)
