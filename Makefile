# `make test` checks a change, `make test-all` checks a release, and `make demo` shows what Quorate is for.
# The tools, and the Node.js they run on, come from node_modules: any npm with Node.js 20 or later can install them.
SHELL := /bin/bash
export PATH := $(CURDIR)/node_modules/.bin:$(PATH)
.DEFAULT_GOAL := help
wasm := src/store/blocks/wasm/summarise.wasm
.PHONY: help dev install build dist image tools check format test test-all test-deep test-ui test-packages test-containers interop pictures unit sim plant-seeds model fuzz bench bench-size starts profile tail failover demo docs

help: ## what can be made
	@sed -nE 's/^([a-z-]+):.*## (.*)/  make \1\t\2/p' $(MAKEFILE_LIST)

install: node_modules/.package-lock.json ui/dist/index.html $(wasm) ## install what package-lock.json names, and build the web UI and the WebAssembly, once

# npm writes this file last, so it is older than package-lock.json exactly when something has to be installed.
node_modules/.package-lock.json: package-lock.json
	@command -v npm >/dev/null || { echo 'npm is missing: install Node.js 20 or later first.' >&2; exit 1; }
	@echo 'installing the dependencies'
# Errors go to stderr. Otherwise npm says only that it runs `prepare`, which has nothing to do here.
	@BUILT_BY_MAKE=yes npm ci --no-audit --no-fund --no-update-notifier --loglevel=error >/dev/null
	@test -x node_modules/.bin/node || command -v node >/dev/null
	@touch $@

$(wasm): node_modules/.package-lock.json $(wildcard src/store/blocks/wasm/*.ts) src/store/blocks/summary-constants.ts src/otlp/span-tags.ts
	@npm run --silent build:wasm
	@touch $@

# The web UI is built again when one of its files has changed.
ui/dist/index.html: node_modules/.package-lock.json $(shell find ui -path ui/dist -prune -o -type f -print) $(wildcard src/common/*.ts src/otlp/*.ts src/otlp/agents/*.ts)
	@echo 'building the web UI'
	@npm run --silent build:ui
	@touch $@

build: install lib/quorate.js ## lib/, the program as plain JavaScript, from which all packages are made

lib/quorate.js: node_modules/.package-lock.json ui/dist/index.html $(wasm) $(shell find src cluster packaging -name '*.ts')
	@npm run --silent build
	@touch $@

dist: build ## every package, into dist/: npm, archives for Linux, Debian packages, the Helm chart, and their checksums
	@BUILT_BY_MAKE=yes packaging/dist.sh

image: build ## the container image `quorate`, from the archive; BASE=an image with glibc and libstdc++, instead of the one in Dockerfile
	@BUILT_BY_MAKE=yes packaging/dist.sh image
	@docker build --tag quorate $(if $(BASE),--build-arg BASE=$(BASE)) --file Dockerfile dist/image

tools: ## the Debian packages that the deep tests need (strace, faketime, etcd-server, ...), installed where missing, as root or by sudo
	@test/tooling/debian-tools

# Side by side, each with its output in one piece.
check: install ## types, lint, format, unused code, import direction
	@$(MAKE) --silent --jobs=4 --output-sync=target check-types check-lint check-format check-unused

check-%:
	@npm run --silent check:$*

format: install ## write every file the way `make check` wants it
	@npm run --silent format

docs: install ## write the pages that are made from tables in the code
	@npm run --silent docs

dev: install ## three nodes on this machine, with a web UI and traces to look at, until Ctrl-C
	@echo 'starting the nodes'
	@bin/quorate dev --sample

# Passes a variable to a program as a flag, if it is set: $(call flag,SEED,--seed).
flag = $(if $($1),$2 $($1))
run-tests = node test/tooling/run-tests.ts $(call flag,SLOWEST,--slowest)

test: check ## what every change must pass: `make check`, unit tests, simulated faults, stories with real processes; SEED=n, SLOWEST=n lists the slowest files
	@$(run-tests) unit sim stories

test-all: tools install ## every suite, required before a release; resumes an interrupted run; JOBS=n runs n jobs at once, FRESH=1 starts over, SEED=n, ONLY=part of a job name, DURATIONS=1 refreshes CI's estimates
	@node test/tooling/pipeline/run-all.ts $(if $(FRESH),--fresh) $(if $(DURATIONS),--durations) $(call flag,JOBS,--jobs) $(call flag,ONLY,--only)

unit: install ## the unit tests alone; ONLY=part of a path
	@$(run-tests) unit $(call flag,ONLY,--only)

test-deep: tools install ## the slow tests: system tests, planted bugs, and property tests with more inputs; ONLY=part of a path, SEED=n
	@$(run-tests) deep $(call flag,ONLY,--only)

test-ui: install ## the web UI in Debian's Chromium, which is installed if it is missing, against real nodes
	@test/tooling/debian-tools chromium
	@$(run-tests) browser

test-packages: build ## every package, installed outside the checkout: npm, the archives for Linux (arm64 under an emulator), Debian's
	@test/tooling/debian-tools packages
	@BUILT_BY_MAKE=yes LEVEL=1 packaging/dist.sh
	@$(run-tests) packages
	@echo 'running one story against the packaged build'
	@tar -xzf dist/quorate-*-linux-$(if $(filter aarch64,$(shell uname -m)),arm64,amd64).tar.gz -C dist
	@PROGRAM=$$(echo $(CURDIR)/dist/quorate-*/bin/quorate) $(run-tests) stories --only leader-killed

test-containers: install ## the container image: a cut network, a limit of memory, a rolling upgrade; root on Debian gets a Docker engine for it
	@test/tooling/with-docker $(run-tests) containers

interop: install ## real clients and servers from the package registries: Jaeger with Quorate as its storage, the API of Kubernetes, Zipkin's UI, OpenTelemetry's SDKs, and SDKs of AI agents. Needs Go, Maven, Python, Cargo and micromamba; a test is skipped if its peer cannot be installed; ONLY=part of a path
	@test/tooling/debian-tools chromium
	@$(run-tests) interop $(call flag,ONLY,--only)

pictures: install ## every view of the web UI, in both themes and at four widths, with usual and odd traces, into pictures/; and those of the README and the manual, into docs/; ONLY=map,odd-map or ONLY=docs for some
	@test/tooling/debian-tools pictures
	@node test/tooling/pictures.ts $(call flag,ONLY,--only)

sim: install ## run the simulator: SEED=n, with VERBOSE=1 or TIMELINE=file.json; SEEDS=n or FOR=seconds of fresh seeds, with KEEP_GOING=1 to continue after failures; MODES=1 switches between cp and ap; PLANT=id runs a planted bug, PLANT= lists them
	@node test/sim/main.ts $(call flag,SEED,--seed) $(call flag,SEEDS,--seeds) \
	  $(call flag,FOR,--seconds) $(call flag,FROM,--from) $(call flag,JOBS,--jobs) $(call flag,NODES,--nodes) \
	  $(call flag,FAULT_MS,--fault-ms) $(call flag,ONLY,--only) $(call flag,TIMELINE,--timeline) \
	  $(if $(filter undefined,$(origin PLANT)),,--plant='$(PLANT)') $(if $(MODES),--modes) $(if $(VERBOSE),--verbose) \
	  $(if $(KEEP_GOING),--keep-going)

plant-seeds: install ## find and record a seed that catches each planted bug; ONLY=id,id selects bugs, SEEDS=1000 bounds the search
	@node test/sim/find-plant-seeds.ts $(call flag,ONLY,--only) $(call flag,SEEDS,--seeds) $(call flag,JOBS,--jobs)

model: build ## the model-based system test: SEED=n replays one sequence; SEEDS=n runs many, with FROM=first seed, JOBS=n, KEEP_GOING=1; WITHOUT=operation,... omits operations; PROGRAM=path tests another build
	@node test/model/main.ts $(call flag,SEED,--seed) $(call flag,SEEDS,--seeds) $(call flag,FROM,--from) \
	  $(call flag,JOBS,--jobs) $(call flag,WITHOUT,--without) $(if $(KEEP_GOING),--keep-going)

fuzz: install ## decoders against one another for a minute: FOR=seconds or INPUTS=n, SEED=n, TARGET=wire|json|merge|frames
	@node test/fuzz/main.ts $(call flag,TARGET,--target) $(call flag,SEED,--seed) $(call flag,INPUTS,--inputs) \
	  $(call flag,FOR,--seconds)

bench: install ## every budget beside a three-node etcd: ROUNDS=5, SECONDS=10, SPANS=n stored, ONLY=load,storage,matrix,small,modes,lock,events,gateway,cells,failover,search,bad-search,ui,archive,beside-archive,deletion
	@node bench/main.ts $(call flag,ROUNDS,--rounds) $(call flag,SECONDS,--seconds) $(call flag,SPANS,--spans) \
	  $(call flag,KILLS,--kills) $(call flag,NODES,--nodes) $(call flag,ONLY,--only) $(call flag,DIR,--dir)

bench-size: install ## the rows about size alone, with 20 million spans stored: SPANS=n
	@node bench/main.ts --only storage --spans $(or $(SPANS),20000000) $(call flag,ROUNDS,--rounds) $(call flag,DIR,--dir)

starts: build ## what a node costs until it is ready, from the sources and from a package: ROUNDS=10
	@node bench/starts.ts $(call flag,ROUNDS,--rounds)

profile: install ## where the leader's CPU goes at peak: a flame graph as one HTML file, functions as text; SECONDS=10, FORMAT=json
	@node bench/profiling/profile.ts $(call flag,SECONDS,--seconds) $(call flag,FORMAT,--format) $(call flag,OUT,--out)

tail: install ## why acks are late: what each node did meanwhile; RATE=MB/s, SECONDS=n, LATE_MS=25
	@node bench/profiling/tail.ts $(call flag,RATE,--rate) $(call flag,SECONDS,--seconds) $(call flag,LATE_MS,--late-ms) $(call flag,DIR,--dir)

failover: install ## the leader killed KILLS=50 times: how long until each survivor acknowledges again
	@node bench/failover.ts $(call flag,KILLS,--kills) $(if $(VERBOSE),--verbose)

demo: install ## three nodes, real spans, a killed leader, nothing lost; KEEP=1: the web UI and the cluster stay until Ctrl-C; MODE=ap: a cut network, spans to both sides
	@node demo/$(if $(filter ap,$(MODE)),mode-ap,main).ts $(if $(KEEP),--keep)
