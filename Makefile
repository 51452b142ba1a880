# keepone's two commands are `make demo` and `make test`; `make help` lists the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help

# go-ceph builds against the librbd that is installed: by deps, if need be, so that it is looked at late.
CEPH_MAJOR = $(shell dpkg-query -W -f '$${Version}' librbd-dev 2>/dev/null | sed 's/[^0-9].*//')
CEPH_TAG = $(or $(and $(filter 16,$(CEPH_MAJOR)),pacific),$(and $(filter 17,$(CEPH_MAJOR)),quincy),$(and $(filter 18,$(CEPH_MAJOR)),reef),squid)
TOOL := go tool -modfile=tools/go.mod
# Members compare their commits, so the length must not depend on the clone.
COMMIT := $(or $(shell git rev-parse HEAD 2>/dev/null | cut -c1-8),unknown)
LDFLAGS := -s -w -X github.com/keepone-ha/keepone/pkg/base/version.Commit=$(COMMIT)
# Packages that bind Ceph or LXC: tested in `make test`, and linted by test/run.sh in CI.
PURE = $(shell go list ./... | grep -vE '/pkg/(drive/rbd|drive/lxc|volume/helper)(/|$$)|/cmd/keeponed$$')
# One thing at a time happens there: the race detector would find nothing, and multiply the time.
SINGLE := %/pkg/core %/test/sim %/test/scenario %/test/model %/cmd/features %/test/wording %/pkg/operate/event %/pkg/cluster/wire/format1
# These run with and without the race detector: their tests that replay scenarios have the build tag !race.
REPLAY := %/pkg/notify %/pkg/availability
NEWEST_RELEASE = $(shell awk '/^[0-9a-z]/ { commit = $$2 } END { print commit }' test/released/releases.txt)
GOFILES = $(shell git ls-files -co --exclude-standard '*.go')

N ?= 3
LAB ?= namespaces
MANAGER ?= keepone
CASE ?=
RUNS ?= 10
BASELINE ?= 3
SEEDS ?= 500
SEED ?= 1
VERSION ?= $(shell sed -n 's/^var Version = "\(.*\)"/\1/p' pkg/base/version/version.go)

TIME ?= 30s
DURATION ?= 15m
MINUTES ?= 30
ONLY ?=
FOR ?=
SAMPLE ?= 0

.PHONY: help check apidiff manual build test demo bench lab sim model chaos deps deb-deps clean mutants fuzz golden deb packages apt-repo test-deb vmlab vmlab-ssh test-vm vm-build vm-packages test-others

help: ## this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):[^#]*## /  make \1\t/' | expand -t 16

check: ## format, vet, staticcheck, import rules, exported API, fast tests with -race; no root, no network, no Ceph or LXC headers
	@bad=$$($(TOOL) gofumpt -l $(GOFILES)); if [ -n "$$bad" ]; then echo "gofumpt would change:"; echo "$$bad"; exit 1; fi
	@CGO_ENABLED=0 go vet -tags lab $(PURE)
	@CGO_ENABLED=0 $(TOOL) staticcheck -tags lab $(PURE)
	@$(MAKE) --no-print-directory apidiff
	@CGO_ENABLED=0 go test -vet=off $(filter $(SINGLE) $(REPLAY),$(PURE))
	@GORACE=atexit_sleep_ms=0 go test -vet=off -p $$(($$(nproc) + 1)) -race $(filter-out $(SINGLE),$(PURE)) # one more at once than processors: many tests only wait
	@cd test/lab/frontend && CGO_ENABLED=0 go vet . && CGO_ENABLED=0 go test -vet=off . # SQLite takes minutes more for staticcheck and -race
	@cd test/browser && CGO_ENABLED=0 go vet .
	@cd tools && CGO_ENABLED=0 go vet ./... && CGO_ENABLED=0 go test -vet=off ./...

apidiff: ## compare the exported Go API below pkg/ with the last release; CGO=1 includes the packages that bind Ceph and LXC
	@CGO_ENABLED=0 go -C tools run ./apidiff -baseline $(NEWEST_RELEASE) $(if $(CGO),-ceph $(CEPH_TAG))

deps: ## install what build, demo and test need from Debian
	@test/deps.sh

deb-deps: ## install only what make deb needs: a C compiler, the headers of Ceph and LXC, and debhelper
	@test/deps.sh --deb

build: deps ## all programs of the package, and the lab, in build/
	@$(MAKE) --no-print-directory binaries

.PHONY: ceph-tag pure-packages version
version:
	@echo $(VERSION)
ceph-tag:
	@echo $(CEPH_TAG)
pure-packages:
	@echo $(PURE)

.PHONY: binaries lab-programs
binaries: lab-programs
	CGO_ENABLED=1 go build -tags $(CEPH_TAG) -ldflags '$(LDFLAGS)' -o build/keeponed ./cmd/keeponed
	CGO_ENABLED=0 go build -ldflags '$(LDFLAGS)' -o build/ ./cmd/keepone ./cmd/keepone-guard ./cmd/keepone-web ./cmd/keepone-notify ./cmd/keepone-host ./fencing/fence_keepone
	@mkdir -p build/ocf
	CGO_ENABLED=0 go build -ldflags '$(LDFLAGS)' -o build/ocf/ ./resource-agents/rbd ./resource-agents/container ./resource-agents/controller

lab-programs:
	@mkdir -p build
	CGO_ENABLED=0 go build -ldflags '$(LDFLAGS)' -o build/ ./test/lab/cmd/keepone-lab
	CGO_ENABLED=0 go -C test/lab/frontend build -ldflags '$(LDFLAGS)' -o $(CURDIR)/build/keepone-frontend .
	CGO_ENABLED=0 go -C test/browser build -o $(CURDIR)/build/keepone-browser .

# What RELEASE= runs unless CASE= says otherwise: of each group what depends most on the release.
MAIN_CASES := lab/pacemaker power-cut i6/stopped-holder i5/lease-end-contained fence/bmc operator/day ceph/rotate-key-type \
	pcmk/conformance pcmk/power-cut-promotable pcmk/manager-changed-promotable pcmk/operator-one pcmk/fence-level-2 pcmk/host-names

test: ## fast tests, simulator, drivers and a lab case for each guarantee and feature, in 20 to 30 minutes; FOR=ci adds make check and the upgrades, ALL=1 runs everything, CASE=name one case, RELEASE=trixie or forky runs cases with the Debian 12 package in a clean root of that release
ifeq ($(RELEASE),)
	@test/run.sh '$(if $(filter ci,$(FOR)),--ci,$(CASE))'
else
	@test/release.sh '$(RELEASE)' '$(or $(CASE),$(MAIN_CASES))' '$(DEB)'
endif

test-others: ## what make test leaves out and has not passed on this code, for MINUTES=30 (0: until it is done); ONLY=namespaces, vm or parts
	@test/run.sh --others '$(MINUTES)' '$(ONLY)'

sim: ## play SEEDS=n seeds of whole clusters in virtual time, from SEED=n (0: fresh ones)
	@mkdir -p build
	CGO_ENABLED=0 go build -o build/sim ./test/sim/cmd/sim
	@build/sim -seeds $(SEEDS) -first $(SEED) -jobs $(shell nproc) -save build

model: deps ## check the lease protocol with spin, and that it fails without each of its rules
	CGO_ENABLED=0 go test -vet=off -count=1 -v ./test/model

chaos: $(if $(filter vm,$(LAB)),vm-build,build) ## faults on real parts for DURATION=15m by SEED=n (0: a fresh one), then a verdict; LAB=cloud has Ceph and VMs on the nodes, LAB=vm strikes virtual machines, MANAGER=pacemaker has Pacemaker order
	@$(if $(filter cloud,$(LAB)),test/deps.sh --guests)
	@build/keepone-lab chaos -bin build -json build/chaos.json -lab $(LAB) -duration $(DURATION) -seed $(SEED) -manager $(MANAGER)

mutants: ## take each safety check out, one at a time, and see a test fail; CASE=part of an id. SAMPLE=60 SEED=n IN='core planned' changes random conditions instead, MUTANT=id replays one
	@mkdir -p build
	@go run ./test/mutants -json build/mutants.json -only '$(CASE)' -sample '$(SAMPLE)' -seed '$(SEED)' -in '$(IN)' -replay '$(MUTANT)' $(PURE)

fuzz: ## every fuzz target for TIME=30s, on its corpus and beyond; CASE=part of a name
	@test/fuzz.sh '$(TIME)' '$(CASE)'

golden: ## write the output that tests expect, in every package whose tests honour GOLDEN=write. Read the difference before you commit it
	@packages=$$(CGO_ENABLED=0 tools/golden.sh $(PURE)) && CGO_ENABLED=0 GOLDEN=write go test -vet=off -count=1 $$packages
	@git diff --stat

manual: build ## write the tutorial's output and the screenshots from a lab run
	@test/manual.sh

demo: build ## a cluster of N=3 nodes loses its holder, and the front-end answers again; MANAGER=pacemaker has Pacemaker order it, GUESTS=1 adds virtual machines
	@$(if $(GUESTS),test/deps.sh --guests)
	@build/keepone-lab demo -bin build -json build/demo.json -manager $(MANAGER) -n $(N) $(if $(GUESTS),-guests)

bench: build ## measure, and the stock stack beside it; CASE=name RUNS=n BASELINE=n (0: no stock stack)
	@$(if $(filter guests%,$(or $(CASE),guests)),test/deps.sh --guests)
	@$(if $(filter web%,$(or $(CASE),web)),test/deps.sh --test && test/axe.sh)
	@build/keepone-lab bench -bin build -json build/bench.json -case '$(CASE)' -runs $(RUNS) -baseline $(BASELINE)

lab: build ## keep a cluster of N=3 nodes up for a person; MANAGER=pacemaker has corosync and Pacemaker order it
	@build/keepone-lab cluster -bin build -n $(N) -manager $(MANAGER)

deb: deb-deps ## build/keepone_VERSION_ARCH.deb: VERSION=0.2.1 makes it of another version
	@packaging/deb/build.sh '$(VERSION)' '$(CEPH_TAG)' '$(COMMIT)'

# Programs run with newer libraries than those they were linked against, so the package is built on the oldest release.
TARGET := deb
packages: ## the package for all supported systems, made in a clean root of Debian 12: build/bookworm/*.deb
	@mkdir -p build && CGO_ENABLED=0 go build -o build/keepone-lab ./test/lab/cmd/keepone-lab
	@build/keepone-lab release bookworm make --no-print-directory $(TARGET) RELEASE= COMMIT='$(COMMIT)' VERSION='$(VERSION)'

REPO ?= build/apt
apt-repo: ## a signed apt repository of that package for any web server: URL=https://… REPO=directory KEY=name of a gpg key
	@packaging/apt/repo.sh '$(REPO)' '$(URL)' '$(KEY)' '$(VERSION)'

test-deb: deps ## install, upgrade, remove and purge the package in a root of its own
	@packaging/deb/build.sh '$(VERSION)' '$(CEPH_TAG)' '$(COMMIT)'
	@packaging/deb/build.sh '$(VERSION).1' '$(CEPH_TAG)' '$(COMMIT)'
	@test/deb.sh build/keepone_$(VERSION)_*.deb build/keepone_$(VERSION).1_*.deb

# The packages are unpacked in the guests: an emulated processor takes a minute for xz.
vm-build: export DPKG_DEB_COMPRESSOR_TYPE := gzip
vm-build: deps binaries deb
	@# The guests would install the package of an earlier version if it were still there.
	@find build -maxdepth 1 -name 'keepone_*.deb' ! -name 'keepone_$(VERSION)_*' ! -name 'keepone_$(VERSION).1_*' -delete

vmlab: vm-build ## keep N=3 virtual machines with the package installed up for a person, Ceph and BMCs beside them
	@build/keepone-lab machines -bin build -work build/vmlab -n $(N)

vmlab-ssh: ## a shell in machine N=1 of make vmlab
	@sh build/vmlab/shell $(if $(filter file,$(origin N)),1,$(N))

# The second package has the next level, for the upgrades.
vm-packages: vm-build
	@DPKG_DEB_COMPRESSOR_TYPE=gzip packaging/deb/build.sh '$(VERSION).1' '$(CEPH_TAG),ahead' '$(COMMIT)'

test-vm: $(if $(DAILY),vm-build,vm-packages) ## the scenarios on virtual machines; CASE=vm/name runs one, DAILY=1 the one that make test runs, KEEP=1 keeps every log
	@test/lab.sh '$(or $(CASE),vm/*)' $(if $(DAILY),-short)

clean: ## remove what was built
	rm -rf build
