SHELL := bash
.DEFAULT_GOAL := help
.PHONY: help test verify compat bench generate generate-llms generate-demo generate-ui lint fmt pin tidy

# A regular expression may have a $, which make must not expand.
override RUN := $(value RUN)
export RUN

help: ## show this list
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 10

test: ## run the product's tests (installs redis-server if possible)
	@scripts/test.sh

verify: ## run every check but envoy; PART="lint faults" selects parts, and LONG=1 their long forms; see scripts/verify.sh
	@scripts/verify.sh $(PART)

compat: ## check the API, flags, JSON and mixed versions against the last release, and open the data of every stored format
	@scripts/verify.sh compat

bench: ## measure speed; PART is client (default), peers (other libraries), load, replay (beside Redisson), fleet, cost, decay, compile, redisson or trials; see scripts/bench.sh
	@scripts/bench.sh $(PART)

generate: $(addprefix generate-,$(or $(PART),llms demo ui)) ## regenerate llms.txt, the README's animation and the screenshot; PART=llms, demo or ui selects one

generate-llms:
	@go run ./test/tools llms > .llms.new && mv .llms.new llms.txt

generate-demo:
	@go run ./cmd/holdfast demo | go run ./test/tools recording > docs/demo.svg

generate-ui:
	@HOLDFAST_SCREENSHOTS=$(CURDIR)/.cache/screenshots PKGS=./integration/observability scripts/test.sh -run '^TestPage$$'
	@cp .cache/screenshots/light.png docs/ui.png

lint: ## build, and check formatting, go vet, golangci-lint, import layers, Lua scripts and known vulnerabilities
	@scripts/lint.sh

fmt: ## format all Go files
	@GOWORK=off go tool -modfile=scripts/tools.mod gofumpt -w .

pin: ## make the nested modules require the last commit; run it when one needs newer code of another module
	@scripts/pin.sh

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
