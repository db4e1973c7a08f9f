# gofs. "make demo" shows it working, and "make test" checks it. CONTRIBUTING.md describes the three tiers of tests.

GO      ?= go
BIN     := bin/gofs
S3_BIN   = $(dir $(BIN))gofs-s3
PREFIX  ?= /usr/local
# The binary, the tests and the linters are all compiled with the same settings, so that they share Go's build cache.
export CGO_ENABLED ?= 0
override GOFLAGS := $(filter-out -trimpath,$(or $(GOFLAGS),$(shell $(GO) env GOFLAGS))) -trimpath
export GOFLAGS
export PATH := $(PATH):/usr/sbin:/sbin

# What "gofs --version" says. It is given to the linker, so a new commit compiles nothing again.
VERSION  := $(shell sed -n 's/^\tversion = "\(.*\)"/\1/p' cmd/gofs/main.go)
COMMIT   := $(shell git rev-parse HEAD 2>/dev/null || echo unknown)
MODIFIED := $(if $(shell git --no-optional-locks status --porcelain 2>/dev/null),modified)
STAMP     = -X main.version=$(VERSION) -X main.commit=$(COMMIT)$(MODIFIED:%=-%)
BUILD     = build -buildvcs=false

.PHONY: all build s3 csi demo demo-stop unit test test-all upgrade-test record race bench bench-all bench-s3 soak sim model lint man install uninstall clean
.PHONY: binary package images chart bom release site

all: build

# go-fuse needs a correction for ARM processors of 32 bits: see dist/gofuse32.sh.
MOD32   := bin/gofuse32/go.mod
$(MOD32): go.mod go.sum dist/gofuse32.sh
	@dist/gofuse32.sh $(dir $@)
mod32    = $(if $(filter arm,$(1)),$(MOD32))
modfile  = $(if $(filter arm,$(1)),-modfile=$(MOD32))
HOST    := $(shell $(GO) env GOARCH)

build: s3 $(call mod32,$(HOST))
	$(GO) $(BUILD) $(call modfile,$(HOST)) -ldflags='$(STAMP)' -o $(BIN) ./cmd/gofs

# The S3 server, a module of its own. The daemon runs it from its own directory.
s3:
	$(GO) -C s3 $(BUILD) -ldflags='$(STAMP)' -o $(abspath $(S3_BIN)) ./cmd/gofs-s3

# The driver for Kubernetes, a module of its own: see docs/manual/kubernetes.md.
csi: build
	$(GO) -C csi $(BUILD) -ldflags='$(STAMP)' -o $(abspath $(BIN))-csi ./cmd/gofs-csi

# Installs the programs that one target uses, if any are missing.
deps-%:
	@dist/deps.sh $*

# A pool of three nodes on this machine, with a volume of two copies and an arbiter across
# them, mounted and left running.
demo: deps-demo build
	@dist/demo.sh start

demo-stop:
	@dist/demo.sh stop

# The first tier needs no root and installs nothing. Go skips the packages that have not changed since they last passed.
UNIT = -short -vet=off $$($(GO) list ./... | grep -v /tests/) ./tests/arch ./tests/bench ./tests/formats ./tests/scale ./tests/sim/...
unit:
	$(GO) test -p 4 $(UNIT)
	$(GO) -C s3 test -short -vet=off ./...

# The second and third tiers. For a part of one, without the linters: make test DIRS=tests/cluster RUN=TestHeals COUNT=5
# Their binary asserts its invariants.
test test-all upgrade-test soak: STAMP += -X github.com/gofs/gofs/internal/assert.build=test
RUN     ?= .
COUNT   ?= 1
RUNNER   = GOFS_TESTED=$(abspath $(or $(GOFS_TESTED),$(BIN))) $(GO) run ./tests/run -run '$(value RUN)' -count $(COUNT)
test: deps-test build $(if $(DIRS),,lint)
	GOFS_TIER=test $(RUNNER) $(DIRS)

# The previous release, 0.10.0, from git's history.
EARLIER    ?= 24315537
EARLIER_BIN = $(abspath bin/gofs-$(EARLIER))
$(EARLIER_BIN):
	rm -rf bin/_earlier && mkdir -p bin/_earlier && git archive $(EARLIER) | tar -xC bin/_earlier
	$(GO) -C bin/_earlier $(BUILD) -o $@ ./cmd/gofs && rm -r bin/_earlier

# Tests have no network, so the packaging tools and the test machines' software are fetched first. A plain "go build" uses
# cgo, and a brick must be able to confine itself in such a build too.
TEST = $(GO) test -count=1 -timeout 25m
test-all: deps-test-all build $(EARLIER_BIN) $(if $(DIRS),,lint)
	$(GO) -C dist/package build tool
	$(GO) -C dist/lint build tool
	$(GO) -C csi mod download
	$(if $(findstring tests/rigs,$(or $(DIRS),tests/rigs)),dist/rigs.sh)
	$(if $(findstring tests/pool,$(DIRS)),dist/rigs.sh s3clients)
	$(if $(DIRS),,CGO_ENABLED=1 $(TEST) -run TestConfine ./server/brick)
	$(if $(DIRS),,$(MAKE) --no-print-directory race)
	GOFS_TIER=all GOFS_EARLIER=$(EARLIER_BIN) $(RUNNER) -timeout 90m $(DIRS)

# The promise test with fresh seeds (docs/reference/promises.md). The logs and histories of failed trials go to bin/soak.
# Also: make soak SEED=123, or make soak PLAN='arbiter write-back: stop 0 + power 1', or make soak WITH='widening sets=2'
# A trial keeps one processor busy, or more. With too many at once, healing misses the trials' deadline.
LANES   = $(shell expr \( $$(nproc) + 1 \) / 2)
soak: override RUN = TestSoak
soak: deps-test build
	mkdir -p bin/soak
	GOFS_TIER=test $(RUNNER) -timeout 0 -arg=-soak=$(TIME) -arg=-seed=$(or $(SEED),0) -arg='-plan=$(PLAN)' -arg='-with=$(WITH)' \
		-arg=-lanes=$(LANES) -arg=-test.parallel=$(LANES) -arg=-test.artifacts -arg=-test.outputdir=$(abspath bin/soak) tests/pool

# The part of test-all that upgrades a pool in use from the previous release, and goes back.
upgrade-test: override RUN = TestPreviousRelease
upgrade-test: deps-test build $(EARLIER_BIN)
	GOFS_TIER=test GOFS_EARLIER=$(EARLIER_BIN) $(RUNNER) tests/pool

# Notes new fields, constants and methods as part of the next release (docs/design/feature-levels.md).
record:
	$(TEST) ./protocol/wire ./tests/formats -run 'TestRecordedMessages|TestNames' -record

# The first tier under the race detector, which is part of the third.
race: deps-test
	CGO_ENABLED=1 $(GO) test -race -timeout 30m $(UNIT)
	CGO_ENABLED=1 $(GO) -C s3 test -race -timeout 30m -short -vet=off ./...

# gofs beside GlusterFS, CephFS and MooseFS, over a link; under 30 minutes on an idle machine. A full run rewrites the
# chart and the figures in README.md and docs/reference/benchmarks.md; a partial one does not:
# make bench ROUNDS=1 BENCHFLAGS='-only git -systems gofs,gluster'
ROUNDS  ?= 3
bench: deps-bench build
	$(GO) run ./tests/bench -compare -rounds $(ROUNDS) -json bench.json -svg bin/bench.svg $(BENCHFLAGS)

# All the other workloads, beside GlusterFS and the bare disk; half an hour or more a round. It changes no document.
bench-all: deps-bench-all build
	$(GO) run ./tests/bench -rounds $(ROUNDS) -json bench.json $(BENCHFLAGS)

# The S3 server beside MinIO, SeaweedFS and Garage, which come from conda-forge. It changes no document. One row:
# make bench-s3 ROUNDS=1 BENCHFLAGS='-only "^memory: PUT 4 KiB, 16" -systems gofs'
bench-s3: deps-bench-s3 build
	dist/rigs.sh s3servers
	PATH="$(abspath bin/rigs/s3servers/bin):$$PATH" $(GO) run ./tests/bench -s3 -rounds $(ROUNDS) -json bench.json $(BENCHFLAGS)

# Runs fresh seeds of the simulation for a time, and saves shrunk failures in bin/sim-failures (see docs/design/simulation.md).
# Also: make sim TIME=5m PROFILE=rough,dense WORKERS=1 MATCH='far-arbiter yes'
TIME    = 10m
PROFILE =
WORKERS = 0
sim:
	$(GO) test ./tests/sim -v -timeout 0 -run TestSearch -time $(TIME) -profile '$(PROFILE)' -match '$(MATCH)' \
		-workers $(WORKERS)

# Checks the Promela models of the protocols exhaustively, and that each of their rules is needed.
model: deps-model
	GOFS_TIER=all $(TEST) -v ./tests/model

# The linters are a module of their own in dist/lint, so that gofs's go.mod stays short.
bin/staticcheck: dist/lint/go.mod
	$(GO) -C dist/lint build -o $(abspath $@) honnef.co/go/tools/cmd/staticcheck

# The compiler and the linters make much garbage and keep little of it.
lint: export GOGC = 400
lint: bin/staticcheck
	@bad=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go')); \
	if [ -n "$$bad" ]; then echo "not formatted by gofmt:"; echo "$$bad"; exit 1; fi
	$(GO) vet ./...
	$(GO) -C csi vet ./...
	$(GO) -C s3 vet ./...
	bin/staticcheck ./...
	cd csi && ../bin/staticcheck ./...
	cd s3 && ../bin/staticcheck ./...
	$(GO) test -count=1 ./tests/arch

# The manual pages, from the tables of commands and options.
man: build
	$(BIN) man $(dir $(BIN))man

# The documents as a static site with search, in SITE. To read it: python3 -m http.server -b 127.0.0.1 -d bin/site
SITE    ?= bin/site
site: deps-site
	rm -rf $(SITE).src && mkdir -p $(SITE).src
	cp -r --parents *.md LICENSE docs volfile/FORMAT.md $(SITE).src
	SITE_SOURCE=$(abspath $(SITE).src) PYTHONDONTWRITEBYTECODE=1 mkdocs build -f dist/site/mkdocs.yml -d $(abspath $(SITE))
	rm -r $(SITE).src

# DESTDIR is put before everything. mount(8) finds helpers in /sbin only; it takes the second one to remount what the mount
# table has with the type fuse.gofs or fuseblk.gofs.
SBINDIR ?= /sbin
UNITDIR ?= $(PREFIX)/lib/systemd/system
UNITS   := gofsd.service gofs-bricks.service gofs-gateway.service
ETCDIR  ?= /etc
TO       = $(DESTDIR)$(PREFIX)
SHARE    = $(TO)/share
install: man
	install -D -m 0755 $(BIN) $(TO)/bin/gofs
	install -m 0755 $(S3_BIN) $(TO)/bin/gofs-s3
	install -d $(DESTDIR)$(SBINDIR)
	ln -sfn $(PREFIX)/bin/gofs $(DESTDIR)$(SBINDIR)/mount.gofs
	ln -sfn $(PREFIX)/bin/gofs $(DESTDIR)$(SBINDIR)/mount.fuse.gofs
	ln -sfn $(PREFIX)/bin/gofs $(DESTDIR)$(SBINDIR)/mount.fuseblk.gofs
	install -D -m 0755 -t $(TO)/lib/gofs dist/stop-bricks
	install -D -m 0644 -t $(DESTDIR)$(UNITDIR) $(UNITS:%=dist/%)
	sed -i 's|/usr/local/|$(PREFIX)/|' $(UNITS:%=$(DESTDIR)$(UNITDIR)/%)
	install -D -m 0644 dist/gofs.logrotate $(DESTDIR)$(ETCDIR)/logrotate.d/gofs
	install -D -m 0644 -t $(SHARE)/man/man8 $(dir $(BIN))man/*.8
	install -D -m 0644 -t $(SHARE)/doc/gofs README.md CHANGELOG.md LICENSE $(filter-out docs/README.md,$(wildcard docs/*.md))
	for part in guide manual reference design; do install -D -m 0644 -t $(SHARE)/doc/gofs/$$part docs/$$part/*.md || exit; done
	install -d $(SHARE)/bash-completion/completions $(SHARE)/zsh/site-functions $(SHARE)/fish/vendor_completions.d
	$(BIN) completion bash > $(SHARE)/bash-completion/completions/gofs
	$(BIN) completion zsh > $(SHARE)/zsh/site-functions/_gofs
	$(BIN) completion fish > $(SHARE)/fish/vendor_completions.d/gofs.fish

# With the same variables as install. Logs, the configuration and the bricks stay.
uninstall:
	rm -f $(TO)/bin/gofs $(TO)/bin/gofs-s3
	rm -f $(DESTDIR)$(SBINDIR)/mount.gofs $(DESTDIR)$(SBINDIR)/mount.fuse.gofs $(DESTDIR)$(SBINDIR)/mount.fuseblk.gofs $(UNITS:%=$(DESTDIR)$(UNITDIR)/%)
	rm -f $(DESTDIR)$(ETCDIR)/logrotate.d/gofs $(SHARE)/man/man8/gofs.8 $(SHARE)/man/man8/gofs-daemon.8 $(SHARE)/man/man8/mount.gofs.8
	rm -f $(SHARE)/bash-completion/completions/gofs $(SHARE)/zsh/site-functions/_gofs $(SHARE)/fish/vendor_completions.d/gofs.fish
	rm -rf $(TO)/lib/gofs $(SHARE)/doc/gofs

# What is released. "binary", "package" and "images" put their files for one ARCH in OUT: amd64, arm64, armhf or riscv64;
# armhf is for all ARM boards of 32 bits with floating point, the oldest Raspberry Pi too. The tools are a module of
# their own in dist/package, so that gofs's go.mod stays short.
OUT     ?= bin/package
ARCH    ?= $(HOST:arm=armhf)
TARGET  := $(patsubst armhf,arm,$(ARCH))
CROSS    = GOARCH=$(TARGET) GOARM=6
TOOL     = $(GO) -C dist/package tool
DEST     = $(abspath $(OUT))
STAGE    = $(DEST)/stage
FOR      = $(VERSION)-linux-$(ARCH)

# Every file is dated like the commit, so that it can be built again bit for bit. The date is also the packages'
# revision, which lets a later build of the same version upgrade an earlier one.
DATE    := $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
REVISION = $(shell date -u -d @$(DATE) +%Y%m%d%H%M%S)$(MODIFIED:%=.%)
TAR      = tar --format=ustar --sort=name --mtime=@$(DATE) --owner=0 --group=0 --numeric-owner --mode=go=u,go-w

binary: $(call mod32,$(TARGET))
	$(CROSS) $(GO) $(BUILD) $(call modfile,$(TARGET)) -ldflags='-s $(STAMP)' -o $(DEST)/gofs-$(FOR) ./cmd/gofs
	$(CROSS) $(GO) -C s3 $(BUILD) -ldflags='-s $(STAMP)' -o $(DEST)/gofs-s3-$(FOR) ./cmd/gofs-s3

# The .deb and the .rpm of gofs and of gofs-gluster-compat.
NFPM = ROOT=$(STAGE) VERSION=$(VERSION) REVISION=$(REVISION) ARCH=$(TARGET:arm=arm7) SOURCE_DATE_EPOCH=$(DATE) \
	$(TOOL) nfpm package -t $(DEST)
package: binary
	rm -rf $(STAGE)
	$(MAKE) --no-print-directory install BIN=$(BIN) DESTDIR=$(STAGE) PREFIX=/usr SBINDIR=/usr/sbin
	cp $(DEST)/gofs-$(FOR) $(STAGE)/usr/bin/gofs
	cp $(DEST)/gofs-s3-$(FOR) $(STAGE)/usr/bin/gofs-s3
	gzip -9nf $(STAGE)/usr/share/man/man8/*.8
	chmod -R go=u,go-w $(STAGE)
	$(NFPM) -f nfpm.yaml -p deb
	$(NFPM) -f nfpm.yaml -p rpm
	$(NFPM) -f compat/nfpm.yaml -p deb
	$(NFPM) -f compat/nfpm.yaml -p rpm
	rm -r $(STAGE)

# The images of the server and of the CSI driver, as archives for "docker load". $(call image,NAME) packs the stage.
image = $(TAR) -cC $(STAGE) bin tmp | SOURCE_DATE_EPOCH=$(DATE) $(TOOL) image build $(1).json \
	linux/$(TARGET:arm=arm/v6) localhost/$(1):$(VERSION) $(DEST)/$(1)-$(FOR).docker.tar
images: binary
	$(CROSS) $(GO) -C csi $(BUILD) -ldflags='-s $(STAMP)' -o $(DEST)/gofs-csi-$(FOR) ./cmd/gofs-csi
	rm -rf $(STAGE) && install -d $(STAGE)/bin $(STAGE)/tmp
	install $(DEST)/gofs-$(FOR) $(STAGE)/bin/gofs
	install $(DEST)/gofs-s3-$(FOR) $(STAGE)/bin/gofs-s3
	$(call image,gofs)
	install $(DEST)/gofs-csi-$(FOR) $(STAGE)/bin/gofs-csi
	$(call image,gofs-csi)
	rm -r $(STAGE)

# The Helm chart with its version filled in, and the same as plain manifests.
chart:
	rm -rf $(STAGE) && mkdir -p $(STAGE) && cp -r dist/kubernetes/chart $(STAGE)/gofs-csi
	sed -i 's/: 0.0.0$$/: $(VERSION)/; /^#/d' $(STAGE)/gofs-csi/Chart.yaml
	$(TAR) -I 'gzip -9n' -cf $(DEST)/gofs-csi-$(VERSION).tgz -C $(STAGE) gofs-csi
	cp dist/kubernetes/gofs-csi.yaml $(DEST)/gofs-csi-$(VERSION).yaml
	rm -r $(STAGE)

# The modules in each of the three programs, as a CycloneDX bill of materials.
bom: images
	for program in $(DEST)/gofs-$(FOR) $(DEST)/gofs-s3-$(FOR) $(DEST)/gofs-csi-$(FOR); do \
		$(TOOL) cyclonedx-gomod bin -json -std -noserial -notimestamp -version v$(VERSION) \
			-output $$program.cdx.json $$program || exit; \
	done

# All of that for all ARCHS in bin/release, with multi-architecture images and checksums. See CONTRIBUTING.md.
ARCHS ?= amd64 arm64 armhf riscv64
TAG   ?= $(shell git tag --points-at HEAD 'v*')
release: override OUT = bin/release
release:
	$(if $(filter unknown,$(COMMIT)),$(error a release must name its commit; make it in a clone of the repository))
	$(if $(MODIFIED),$(error the working tree differs from its commit (see git status); commit or stash the changes))
	$(if $(filter-out v$(VERSION),$(TAG)),$(error the tag is $(TAG), but the version is $(VERSION); correct the tag or cmd/gofs/main.go))
	rm -rf $(OUT)
	for arch in $(ARCHS); do $(MAKE) -j1 --no-print-directory package images bom ARCH=$$arch OUT=$(OUT) || exit; done
	$(MAKE) --no-print-directory chart OUT=$(OUT)
	for name in gofs gofs-csi; do \
		$(TOOL) image index localhost/$$name:$(VERSION) $(STAGE) $(ARCHS:%=$(DEST)/$$name-$(VERSION)-linux-%.docker.tar) && \
		$(TAR) -cf $(DEST)/$$name-$(VERSION).oci.tar -C $(STAGE) oci-layout index.json blobs && rm -r $(STAGE) || exit; \
	done
	cd $(OUT) && sha256sum $$(LC_ALL=C ls) >SHA256SUMS

clean: demo-stop
	rm -rf bin
