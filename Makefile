# keepone's two commands are `make demo` and `make test`; `make help` lists the rest.
SHELL := /bin/bash
.DEFAULT_GOAL := help

# go-ceph builds against the librbd that is installed: by deps, if need be, so that it is looked at late.
CEPH_MAJOR = $(shell dpkg-query -W -f '$${Version}' librbd-dev 2>/dev/null | sed 's/[^0-9].*//')
CEPH_TAG = $(or $(and $(filter 16,$(CEPH_MAJOR)),pacific),$(and $(filter 17,$(CEPH_MAJOR)),quincy),$(and $(filter 18,$(CEPH_MAJOR)),reef),squid)
TOOL := go tool -modfile=test/tools/go.mod
# Members compare their commits, so the length must not depend on the clone.
COMMIT := $(or $(shell git rev-parse HEAD 2>/dev/null | cut -c1-8),unknown)
LDFLAGS := -s -w -X github.com/keepone-ha/keepone/pkg/base/version.Commit=$(COMMIT)
# The packages that bind Ceph or LXC. Their files have the build constraint cgo.
BOUND := ./pkg/storage/rbd ./pkg/driver/lxc ./pkg/volume/jobs ./cmd/keeponed
PURE = $(shell CGO_ENABLED=0 go list ./...)
GO_TEST ?= go test
# One thing at a time happens there: the race detector would find nothing, and multiply the time.
SINGLE := %/pkg/core %/test/sim %/test/scenario %/test/model %/cmd/features %/test/wording %/pkg/history %/pkg/cluster/wire/format1
# These run with and without the race detector: their tests that replay scenarios have the build tag !race.
REPLAY := %/pkg/notify %/pkg/availability %/pkg/web/page
GOFILES = $(shell git ls-files -co --exclude-standard '*.go')

# All targets compile with the flags of the package, so that nothing is compiled twice. Each compiler gets one processor and
# more memory, which saves a third of its time and does not change its output.
ifeq ($(findstring -toolexec,$(GOFLAGS)),)
export GOFLAGS += -trimpath '-toolexec=env GOGC=400 GOMAXPROCS=1'
endif
export CGO_CFLAGS ?= -g0 -O2
export CGO_LDFLAGS ?= -Wl,-z,relro,-z,now

# make demo and make test share a build that compiles faster: only Go's runtime has inlining, and
# keeponed resolves names without libc, as the other programs do. QUICK=0 builds as for the package, and so do CI and the
# cases on virtual machines.
QUICK ?= $(if $(FOR)$(ALL)$(RELEASE)$(filter vm/% adopt/%,$(CASE)),0,1)
ifeq ($(QUICK),1)
demo test: export GO_TAGS := netgo,osusergo
demo test: export GOFLAGS := $(GOFLAGS) -tags=netgo,osusergo '-gcflags=all=-l -dwarf=false' -gcflags=runtime=-dwarf=false -gcflags=internal/...=-dwarf=false
demo test: export CGO_CFLAGS := -g0 -O0
endif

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
# A tar file with a real OpenNebula, for make test, lab, demo, bench and chaos: docs/dev/real-frontend.md.
FRONTEND ?=
export KEEPONE_LAB_FRONTEND := $(if $(FRONTEND),$(abspath $(FRONTEND)))
FOR ?=
PARTS ?=
SAMPLE ?= 0

.PHONY: release vulncheck actionlint help check manual build test demo bench lab sim model chaos deps deb-deps clean mutants fuzz golden deb packages apt-repo test-deb vmlab vmlab-ssh test-vm vm-build vm-packages test-others

help: ## this list
	@grep -hE '^[a-z-]+:.*## ' $(MAKEFILE_LIST) | sed -E 's/^([a-z-]+):[^#]*## /  make \1\t/' | expand -t 16

check: ## format, vet, staticcheck, import rules, fast tests with -race; no root, no network, no Ceph or LXC headers
	@bad=$$($(TOOL) gofumpt -l $(GOFILES)); if [ -n "$$bad" ]; then echo "gofumpt would change:"; echo "$$bad"; exit 1; fi
	@CGO_ENABLED=0 go vet -tags lab $(PURE)
	@CGO_ENABLED=0 $(TOOL) staticcheck -tags lab $(PURE)
	@CGO_ENABLED=0 $(GO_TEST) -vet=off $(filter $(SINGLE) $(REPLAY),$(PURE))
	@GORACE=atexit_sleep_ms=0 $(GO_TEST) -vet=off -p $$(($$(nproc) + 1)) -race $(filter-out $(SINGLE),$(PURE)) # one more at once than processors: many tests only wait
	@cd test/lab/frontend && CGO_ENABLED=0 go vet . && CGO_ENABLED=0 $(GO_TEST) -vet=off . # SQLite takes minutes more for staticcheck and -race
	@cd test/browser && CGO_ENABLED=0 go vet .

vulncheck: ## look up the Go modules of all programs in the Go vulnerability database
	@test/deps.sh --build
	go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 -tags "$$($(MAKE) -s ceph-tag)" ./cmd/... ./fencing/... ./resource-agents/...

actionlint: ## check the workflows in .github
	CGO_ENABLED=0 go run github.com/rhysd/actionlint/cmd/actionlint@v1.7.12

deps: ## install the lab's packages from Debian
	@test/deps.sh

deb-deps: ## install only what make deb needs: a C compiler, the headers of Ceph and LXC, and debhelper
	@test/deps.sh --deb

build: ## all programs of the package, and the lab, in build/. It installs only a C compiler and the headers of Ceph and LXC
	@test/deps.sh --build
	@$(MAKE) --no-print-directory binaries

.PHONY: ceph-tag bound-packages pure-packages version
version:
	@echo $(VERSION)
ceph-tag:
	@echo $(CEPH_TAG)
bound-packages:
	@echo $(BOUND)
pure-packages:
	@echo $(PURE)

# The targets below install nothing, except for daemon-after-deps.
.PHONY: binaries daemon daemon-after-deps pure-programs demo-programs feature-programs agents lab-programs
BUILD = go build -ldflags '$(LDFLAGS)'
binaries: daemon pure-programs
pure-programs: demo-programs feature-programs agents lab-programs

daemon:
	CGO_ENABLED=1 $(BUILD) -tags $(CEPH_TAG),$(GO_TAGS) -o build/ ./cmd/keeponed

daemon-after-deps:
	@test/deps.sh $(SETS)
	@$(MAKE) --no-print-directory daemon

demo-programs:
	CGO_ENABLED=0 $(BUILD) -o build/ ./cmd/keepone ./cmd/keepone-guard ./test/lab/cmd/keepone-lab
	cd test/lab/frontend && CGO_ENABLED=0 $(BUILD) -o '$(CURDIR)/build/keepone-frontend' .

# These follow demo-programs, because two builds at once would both compile the packages that they share.
feature-programs: demo-programs
	CGO_ENABLED=0 $(BUILD) -o build/ ./cmd/keepone-web ./cmd/keepone-notify ./cmd/keepone-host

agents: demo-programs
	CGO_ENABLED=0 $(BUILD) -o build/ ./fencing/fence_keepone
	CGO_ENABLED=0 $(BUILD) -o build/ocf/ ./resource-agents/rbd ./resource-agents/container ./resource-agents/controller

lab-programs: demo-programs
	cd test/browser && CGO_ENABLED=0 $(BUILD) -o '$(CURDIR)/build/keepone-browser' .

# What RELEASE= runs unless CASE= says otherwise: of each group what depends most on the release.
MAIN_CASES := lab/pacemaker power-cut i6/stopped-holder i5/lease-end-contained fence/bmc operator/day ceph/rotate-key-type \
	pcmk/conformance pcmk/power-cut-promotable pcmk/manager-changed-promotable pcmk/operator-one pcmk/fence-level-2 pcmk/host-names pcmk/habits-one-xml

test: ## Go tests, drivers and lab cases for the guarantees, of which it skips what this machine can't run; FOR=ci runs what CI does, or its PARTS='check sim', ALL=1 runs everything, CASE=name one case, FRONTEND=file the cases api/* with a real OpenNebula, RELEASE=trixie or forky runs cases with the Debian 12 package in a clean root of that release
ifeq ($(RELEASE),)
	@test/run.sh $(if $(filter ci,$(FOR)),--ci $(PARTS),'$(CASE)')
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

chaos: $(if $(filter vm,$(LAB)),vm-build,deps build) ## faults on real parts for DURATION=15m by SEED=n (0: a fresh one), then a verdict; LAB=cloud has Ceph and VMs on the nodes, LAB=vm strikes virtual machines, MANAGER=pacemaker has Pacemaker order
	@$(if $(filter cloud,$(LAB)),test/deps.sh --guests)
	@build/keepone-lab chaos -bin build -json build/chaos.json -lab $(LAB) -duration $(DURATION) -seed $(SEED) -manager $(MANAGER)

mutants: ## take each check of a guarantee out, one at a time, and see a test fail; CASE=part of an id. SAMPLE=60 SEED=n IN='core planned' changes random conditions instead, MUTANT=id replays one
	@mkdir -p build
	@go run ./test/mutants -json build/mutants.json -only '$(CASE)' -sample '$(SAMPLE)' -seed '$(SEED)' -in '$(IN)' -replay '$(MUTANT)' $(PURE)

fuzz: ## every fuzz target for TIME=30s, on its corpus and beyond; CASE=part of a name
	@test/fuzz.sh '$(TIME)' '$(CASE)'

golden: ## write the output that tests expect, in every package whose tests honour GOLDEN=write. Read the difference before you commit it
	@packages=$$(CGO_ENABLED=0 test/tools/golden.sh $(PURE)) && CGO_ENABLED=0 GOLDEN=write go test -vet=off -count=1 $$packages
	@git diff --stat

manual: deps build ## write the tutorial's output and the screenshots from a lab run
	@test/manual.sh

demo: ## a cluster of N=3 nodes loses its holder, and the front-end answers again; MANAGER=pacemaker has Pacemaker order it, GUESTS=1 adds virtual machines. Without root it is simulated
	@test/demo.sh '$(MANAGER)' '$(N)' '$(GUESTS)'

bench: deps build ## measure, and the stock stack beside it; CASE=name RUNS=n BASELINE=n (0: no stock stack)
	@$(if $(filter guests%,$(or $(CASE),guests)),test/deps.sh --guests)
	@$(if $(filter web%,$(or $(CASE),web)),test/deps.sh --test && test/axe.sh)
	@build/keepone-lab bench -bin build -json build/bench.json -case '$(CASE)' -runs $(RUNS) -baseline $(BASELINE)

lab: deps build ## keep a cluster of N=3 nodes up for a person; MANAGER=pacemaker has corosync and Pacemaker order it
	@build/keepone-lab cluster -bin build -n $(N) -manager $(MANAGER)

deb: deb-deps ## build/keepone_VERSION_ARCH.deb: VERSION=0.2.1 makes it of another version
	@packaging/deb/build.sh '$(VERSION)' '$(CEPH_TAG)' '$(COMMIT)'

# Programs run with newer libraries than those they were linked against, so the package is built on the oldest release.
TARGET := deb
packages: ## the package for all supported systems, made in a clean root of Debian 12: build/bookworm/*.deb
	@mkdir -p build && CGO_ENABLED=0 go build -o build/keepone-lab ./test/lab/cmd/keepone-lab
	@build/keepone-lab release bookworm make --no-print-directory $(TARGET) RELEASE= COMMIT='$(COMMIT)' VERSION='$(VERSION)'

release: ## the package of TAG=v0.5.0, built twice, with its checksums and notes in build/release
	@packaging/release.sh '$(TAG)'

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

test-vm: $(if $(DAILY),vm-build,vm-packages) ## the scenarios on virtual machines; CASE=vm/name runs one, DAILY=1 the one that CI runs, KEEP=1 keeps every log
	@test/lab.sh '$(or $(CASE),vm/*)' $(if $(DAILY),-short -ci)

clean: ## remove what was built
	rm -rf build
