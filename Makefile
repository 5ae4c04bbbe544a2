SHELL := bash
.DEFAULT_GOAL := help
.PHONY: help test flakes verify compat simulate liveness simulate-faults load bench bench-peers bench-load bench-fleet bench-cost bench-compile demo-svg screenshots llms chaos chaos-long outages redisson redisson-bench redisson-soak trials soak names lint fmt pin install-check tidy

BENCH ?= .
BENCHTIME ?= 1x
SOAK ?= 10m

help: ## show this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 17

test: ## run the product's tests (installs redis-server if possible)
	@scripts/test.sh

flakes: ## repeat tests ROUNDS times (10), shuffled and with the race detector, and count the failures of each; PKGS selects packages, RUN tests
	@scripts/flakes.sh $(if $(value RUN),-run '$(value RUN)')

verify: ## run every check (.ci/run is the shorter gate); PART="lint faults" selects parts, and scripts/verify.sh --list names them
	@scripts/verify.sh $(PART)

compat: ## check compatibility with earlier releases: API, flags, JSON, stored data, mixed versions
	@scripts/test.sh --setup
	@scripts/compat.sh

simulate: ## run 2,000 liveness workloads, then short random histories until interrupted; KIND=lock selects a kind of history, SEED=42 replays one
	@$(if $(SEED)$(KIND),,$(MAKE) --no-print-directory liveness WORKLOADS=2000 FIRST=$$(date +%s)000)
	@cd integration/simulation && go test -count=1 -v -timeout 0 -run '^TestHistories$$' . \
		$(if $(SEED),-seed $(SEED),-for 0 -first $$(date +%s)000) $(if $(KIND),-kind $(KIND))

liveness: ## check over 5,000 random WORKLOADS from seed FIRST that nothing stands idle while a caller waits, and over 200 STREAMS of new names that a busy server keeps serving, and over 100 TROUBLES that a slow server causes no outage; KIND=limiter selects a kind, SEED=42 replays one
	@cd integration/simulation && go test -count=1 -v -timeout 0 -run '^TestWorkloads' ./liveness \
		$(if $(SEED),-seed $(SEED),-workloads $(or $(WORKLOADS),5000) -streams $(or $(STREAMS),200) -troubles $(or $(TROUBLES),100) -first $(or $(FIRST),1)) $(if $(KIND),-kind $(KIND))

simulate-faults: ## check that the tests and the simulation detect known bugs, one patch at a time; FAULTS="NAME…" selects
	@scripts/faults.sh $(FAULTS)

load: ## test locks, semaphores and limiters under steady load, a blip and overload, in fake time; RUN=fair/overload selects
	@go test -count=1 -v -run '^TestLoad$$/$(value RUN)' ./integration/simulation/load

bench: ## measure how the client's cost grows, and what a free lock costs; BENCH=regexp selects, e.g. make bench BENCH=Scaling
	@scripts/test.sh --setup
	@go test -run '^$$' -bench '$(value BENCH)' -benchtime $(BENCHTIME) -timeout 30m ./test/bench

demo-svg: ## regenerate the README's animation from the demo's output
	@go run ./cmd/holdfast demo | go run ./test/tools recording > docs/demo.svg

screenshots: ## take screenshots of the web page in Chromium, into .cache/screenshots and docs/ui.png
	@HOLDFAST_SCREENSHOTS=$(CURDIR)/.cache/screenshots PKGS=./integration/observability scripts/test.sh -run '^TestPage$$'
	@cp .cache/screenshots/light.png docs/ui.png

llms: ## regenerate llms.txt, for coding assistants, from the code
	@go run ./test/tools llms > .llms.new && mv .llms.new llms.txt

bench-peers: ## compare with other libraries (6 minutes); writes docs/benchmarks.md and its chart; ROUNDS=1 is a short run; RUN=Allow prints a part instead
	@scripts/test.sh --setup
	@go run ./test/bench/peers -rounds $(or $(ROUNDS),9) $(if $(value RUN),-run '$(value RUN)',-out docs)

bench-load: ## compare latency and served against offered rate through a 2 ms link (5 minutes); writes its sections of docs/benchmarks.md and a chart; RUN=names/2ms, WINDOW=5s or PROFILE=folder prints rows instead
	@scripts/test.sh --setup
	@go run ./test/bench/peers -load $(if $(value RUN),-run '$(value RUN)') $(if $(WINDOW),-time '$(WINDOW)') $(if $(PROFILE),-profile '$(PROFILE)') \
		$(if $(value RUN)$(WINDOW)$(PROFILE),,-out docs)

bench-fleet: ## compare 10, 100 and 500 clients on one name (4 minutes); writes its section of docs/benchmarks.md and a chart; RUN=lock/, CLIENTS=10,100 or WINDOW=1s prints a part instead
	@scripts/test.sh --setup
	@go run ./test/bench/peers -fleet $(if $(value RUN),-run '$(value RUN)') $(if $(CLIENTS),-clients '$(CLIENTS)') $(if $(WINDOW),-time '$(WINDOW)') \
		$(if $(value RUN)$(CLIENTS)$(WINDOW),,-out docs)

bench-cost: ## count what a free name costs Redis and the client (1 minute; needs valgrind); writes its section of docs/benchmarks.md; RUN=write prints a part instead
	@scripts/test.sh --setup
	@go run ./test/bench/peers -cost $(if $(value RUN),-run '$(value RUN)',-out docs)

bench-compile: ## measure the CPU time of compiling the library and a user's package (2 minutes); AT=commit also measures that commit
	@scripts/bench-compile.sh $(AT)

chaos: ## run processes under injected faults, 20 s per topology; see scripts/chaos.sh for SEEDS, TOPOLOGIES, DURATION and more
	@scripts/chaos.sh

chaos-long: ## run chaos for 10 minutes per topology with each of five seeds (2.5 hours)
	@DURATION=10m SEEDS="$${SEEDS:-1 2 3 4 5}" scripts/chaos.sh

outages: ## run 200 outages that drop and delay packets (Linux); OUTAGES=1 is a short run
	@OUTAGES=$(or $(OUTAGES),200) scripts/outages.sh

redisson: ## test against a real Redisson (installs a JDK and Maven if possible)
	@PKGS=./integration/redisson scripts/test.sh --setup
	@go test -tags verify -race -count=1 -timeout 6m -v -run '$(or $(value RUN),.)' ./integration/redisson

redisson-bench: ## measure how fairly two JVMs and two Go clients share one lock
	@PKGS=./integration/redisson scripts/test.sh --setup
	@go test -timeout 10m -run '^$$' -bench . -benchtime 1x ./integration/redisson

redisson-soak: ## run all primitives from two JVMs and two Go processes on the same names for 10 minutes (SOAK)
	@PKGS=./integration/redisson scripts/test.sh --setup
	@HOLDFAST_REDISSON_SOAK=$(SOAK) go test -tags verify -race -count=1 -timeout 0 -v -run '^TestSoak$$' ./integration/redisson

trials: ## measure the losses, failovers and restarts in docs/reliability.md; BENCH=regexp selects, e.g. make trials BENCH=Loss
	@PKGS=./integration/trials scripts/test.sh --setup
	@go test -tags verify -run '^$$' -bench '$(value BENCH)' -benchtime 1x -timeout 60m ./integration/trials

soak: ## run all primitives for 10 minutes (SOAK) and draw docs/soak.svg; fails if heap, goroutines, keys or connections grow
	@scripts/test.sh --setup
	@cd integration && go run ./soak -duration $(SOAK) -svg ../docs/soak.svg

names: ## use a million names (NAMES) each of lock, fenced lock, semaphore and quota; fails if a key without expiry or heap remains
	@scripts/test.sh --setup
	@go test -count=1 -timeout 0 ./integration/soak -run '^TestNamesLeave' -names $(or $(NAMES),1000000)

lint: ## build, and check formatting, go vet, golangci-lint, import layers, Lua scripts and known vulnerabilities
	@scripts/lint.sh

fmt: ## format all Go files
	@GOWORK=off go tool -modfile=tools.mod gofumpt -w .

pin: ## make the nested modules require the last commit; run it when one needs newer code of another module
	@scripts/pin.sh

install-check: ## install every module and the command from the last commit as a user would, and run them
	@scripts/install.sh

tidy: ## run go mod tidy in every module; for nested ones, as if this tree were released
	@set -euo pipefail; \
	root=$$PWD; mods=$$(go list -m -f '{{.Path}} {{.Dir}}'); \
	GOWORK=off go mod tidy; \
	while read -r _ dir; do \
		[ "$$dir" != "$$root" ] || continue; \
		cd "$$dir"; cp go.mod .tidy.mod; \
		if [ -f go.sum ]; then cp go.sum .tidy.sum; fi; \
		while read -r path at; do \
			[ "$$at" = "$$dir" ] || go mod edit -replace="$$path=$$at" .tidy.mod; \
		done <<<"$$mods"; \
		GOWORK=off go mod tidy -modfile=.tidy.mod; \
		while read -r path at; do \
			go mod edit -dropreplace="$$path" .tidy.mod; \
		done <<<"$$mods"; \
		mv .tidy.mod go.mod; \
		{ cat .tidy.sum; grep '^github.com/holdfast-go/holdfast' go.sum || true; } | LC_ALL=C sort -s -k1,1 | uniq >.tidy.all; \
		mv .tidy.all go.sum; rm .tidy.sum; \
	done <<<"$$mods"
