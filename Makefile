# `make up` (as root) starts a cluster of three nodes with the example stack. `make help` lists all targets.
SHELL := /bin/sh
NODES ?= 3
# Not from the environment, where WSL sets NAME.
NAME := tswarm
# Two managers would be worse than one: both must be up.
MANAGERS ?= $(if $(filter 1 2,$(NODES))$(HOMES),1,3)
NODEJS := node_modules/.bin/node
CLUSTER = $(NODEJS) test-cluster/harness/namespaces/main.ts --name='$(NAME)'
TESTS := $(NODEJS) test-cluster/harness/runner/main.ts
PACKAGES := crun conmon nftables libnftables1 iproute2 iputils-ping tcpdump bind9-dnsutils dnsmasq-base curl iperf3 busybox-static conntrack jq procps util-linux tini openssh-client dropbear-bin man-db skopeo xz-utils bzip2 buildah python3-docker ca-certificates openssl haproxy rsync restic
# To compile the C programs in node-agent/containers/runtime
BUILD_PACKAGES := gcc libc6-dev
CROSS_PACKAGES_amd64 := gcc-x86-64-linux-gnu libc6-dev-amd64-cross
CROSS_PACKAGES_arm64 := gcc-aarch64-linux-gnu libc6-dev-arm64-cross
OWN_ARCH = $(shell dpkg --print-architecture)
# ufw, firewalld, dockerd and network managers are only unpacked (test-cluster/release/hosts/programs.ts). The second line has what they need.
TEST_PACKAGES := apache2-utils chromium tshark pebble python3-dnspython publicsuffix liblmdb0 libedit2 nghttp2-client libnss3-tools musl-tools socat strace clang-19 libbpf-dev bpftool \
	iptables dbus-daemon dbus-bin python3-dbus python3-gi gir1.2-glib-2.0 python3-nftables libdevmapper1.02.1 libcurl3-gnutls libreadline8 wireguard-tools wireguard-go
# Debian 13 has no lexicon, which only the long tests of DNS-01 need.
TEST_PACKAGES += $(if $(filter 12.%,$(file </etc/debian_version)),lexicon)
VM_PACKAGES := qemu-system-x86 nbdkit socat openssh-client erofs-utils e2fsprogs mmdebstrap
# From conda-forge, because Debian has no such packages, or old ones
DOCKER_CLIENTS := docker-cli=29.5.2 docker-compose=5.5.1 docker-buildx=0.34.1 traefik=3.7.1
export PATH := $(CURDIR)/node_modules/.bin:$(PATH)

# Installs those of the Debian packages $(1) that are missing. A renamed package provides its former name.
define apt_install
present=$$(dpkg-query -W -f '$${db:Status-Status} $${Package}, $${Provides},\n' | grep ^installed | tr , ' '); \
	missing=; for p in $(1); do case "$$present" in *" $$p "*) ;; *) missing="$$missing $$p";; esac; done; \
	if [ -n "$$missing" ]; then \
	  [ "$$(id -u)" = 0 ] || { echo "missing packages:$$missing. Install them: sudo apt-get install$$missing"; exit 1; }; \
	  apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends $$missing >/dev/null; fi
endef

.PHONY: help install build deb packages host up down node-kill node-start node-cut node-heal node-run vm-up vm-down vm-packages vagrant-box images record-cases unit test \
	test-packages test-clients docker-clients suite verify verify-release verify-changed long-test-packages vm-test-packages install-test-packages \
	upgrade-test check bench bench-against sim nemesis nemesis-agents clean root

help: ## List all targets
	@grep -hE '^[a-z-]+:.*##' Makefile | sed 's/:.*##/\t/' | expand -t 22

root:
	@[ "$$(id -u)" = 0 ] || { echo "tswarm needs root to create namespaces, links and mounts. Run: sudo make $(MAKECMDGOALS)"; exit 1; }

install: node_modules/.installed ## Install missing Debian and npm packages
	@$(call apt_install,$(PACKAGES))

node_modules/.installed: package-lock.json
	@[ ! -L node_modules ] || { echo "node_modules is a symbolic link, and npm ci would empty its target. Replace the link by a copy"; exit 1; }
	@npm ci --no-audit --no-fund --loglevel=error
	@# npm may be configured to run no scripts.
	@node scripts/link-node.mjs
	@touch $@

build: install dist/.built ## Bundle tsctl, agent and manager

# The bundles contain the version, which changes with each commit.
IS_OTHER_VERSION = $(shell $(NODEJS) scripts/version.ts 2>/dev/null | cmp -s - dist/version || echo yes)
.PHONY: other-version

# bin/tswarm-agent only runs the bundle if none of these files is newer. Keep its list equal to this one,
# without the dashboard.
dist/.built: $(shell find base client control-plane dashboard diagnosis engine-api net node-agent proto specs tsctl -name '*.ts' ! -name '*.test.ts' -o -name '*.c' -o -path 'dashboard/page/*') $(wildcard scripts/*.ts scripts/deb/*) bin/tswarm-compile-helpers package-lock.json $(if $(IS_OTHER_VERSION),other-version)
	@$(call apt_install,$(BUILD_PACKAGES))
	@mkdir -p dist && touch dist/.building && $(NODEJS) scripts/build.ts && mv dist/.building $@

up: root build ## Start a cluster of NODES (3) nodes with MANAGERS (3) managers, and deploy the example stack; DATASTORE=etcd keeps the state in etcd, HOMES=2 puts two nodes behind NAT, and NAME starts a further cluster
	@$(call apt_install,wireguard-tools wireguard-go)
	@$(CLUSTER) up --nodes $(NODES) --managers $(MANAGERS) --homes $(or $(HOMES),0)

down: root ## Stop the cluster, or the one called NAME, and remove everything it has created
	@[ ! -x $(NODEJS) ] || $(CLUSTER) down

node-kill: root ## Kill all processes on node NODE, like a power loss
node-start: root ## Start node NODE again
node-cut: root ## Disconnect node NODE from the network; its containers keep running
node-heal: root ## Reconnect node NODE
node-kill node-start node-cut node-heal:
	@[ -n "$(NODE)" ] || { echo "NODE is not set. Choose a node, for example: make $@ NODE=2"; exit 1; }
	@$(CLUSTER) $@ $(NODE)

deb: build ## Build the Debian package build/tswarm_VERSION_ARCHITECTURE.deb, for ARCH (amd64 or arm64) or this machine
	@$(call apt_install,$(if $(filter-out $(OWN_ARCH),$(ARCH)),$(CROSS_PACKAGES_$(ARCH))))
	@$(NODEJS) scripts/deb.ts $(ARCH)

packages: build ## Build the Debian packages of both architectures, the tarball for npm and SHA256SUMS in build/packages
	@version=v$$($(NODEJS) -p 'require("./package.json").version'); [ "$${TAG:-$$version}" = "$$version" ] || \
	  { echo "the tag $$TAG does not match the version in package.json. Change the version, or use the tag $$version"; exit 1; }
	@rm -rf build/packages && mkdir -p build/packages
	@for arch in amd64 arm64; do $(MAKE) --no-print-directory deb ARCH=$$arch && \
	  cp "build/tswarm_$$(cat dist/version)_$$arch.deb" build/packages || exit; done
	@npm pack --loglevel=error --pack-destination build/packages
	@cd build/packages && sha256sum *.deb *.tgz >SHA256SUMS

host: root build ## Install tswarm on this machine, and create a cluster of one node, with ADVERTISE_ADDR if it has several addresses
	@bin/tsctl host init --allow-downgrade $(ADVERTISE_ADDR:%=--advertise-addr %)

images: root install ## Build the example images in build/images, which `vagrant up` loads
	@$(NODEJS) test-cluster/harness/images/build.ts

vagrant-box: vm-packages ## Build the box for `vagrant up` from Debian packages, for PROVIDER (libvirt or virtualbox) or for both
	@$(call apt_install,vagrant qemu-utils syslinux syslinux-common mtools dosfstools fdisk)
	@$(NODEJS) test-cluster/release/install/vagrant-box.ts $(PROVIDER)

node-run: root ## Run shell command CMD on node NODE
	@[ -n "$(NODE)" ] && [ -n "$$CMD" ] || { echo "NODE or CMD is not set. For example: make $@ NODE=2 CMD='ip addr'"; exit 1; }
	@$(CLUSTER) $@ $(NODE) "$$CMD"

vm-up: export TSWARM_TEST_CLUSTER := machines
vm-up: vm-packages up ## Like `make up`, with virtual machines as nodes

vm-down: down ## Like `make down`

vm-packages: root install
	@$(call apt_install,$(VM_PACKAGES))

docker-clients: ## Install docker, Compose, buildx and Traefik for test-clients in build/docker-clients (needs micromamba)
	@[ "$$(cat build/docker-clients/.installed 2>/dev/null)" != "$(DOCKER_CLIENTS)" ] || exit 0; \
	command -v micromamba >/dev/null || { echo "micromamba is missing. make test-clients needs it to install Docker's newest clients from conda-forge." \
	  "Install it: https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html" >&2; exit 1; }; \
	rm -rf build/docker-clients && \
	micromamba create --yes --quiet --prefix "$(CURDIR)/build/docker-clients" --override-channels --channel conda-forge $(DOCKER_CLIENTS) && \
	echo "$(DOCKER_CLIENTS)" >build/docker-clients/.installed

check: node_modules/.installed ## Check types, style, unused code, import rules, generated files, links and paths in the docs, and the table of long tests
	@npm run --silent check

record-cases: test-packages ## Record the evidence of the planted cases of `net why` again. CASES=PATTERN selects some
	@$(NODEJS) test-cluster/faults/planted/record.ts "$$CASES"

unit: node_modules/.installed ## Run the tests of pure code, without root
	@npm run --silent test:unit

test-packages: root build
	@$(call apt_install,$(TEST_PACKAGES))
	@$(NODEJS) test-cluster/harness/runner/prepare.ts

test: root build ## Run all checks, and the tests that every change must pass
	@$(MAKE) --no-print-directory --jobs=2 test-packages check
	@$(TESTS) unit simulators components clusters

suite: test-packages ## Run SUITE: suites or test files
	@$(TESTS) $(SUITE)

test-clients: root test-packages docker-clients ## Test with the newest docker, Compose, buildx and Traefik (needs micromamba)
	@$(TESTS) clients

bench: root build docker-clients vm-packages ## Run all benchmarks (needs micromamba)
	@$(call apt_install,chromium iptables mmdebstrap wrk nghttp2-client)
	@for b in bench/*.ts; do echo "== $$b"; $(NODEJS) $$b || exit 1; done

bench-against: root build ## Compare the headline figures with those of COMMIT within 20 minutes; FIGURES selects some, and PERCENT (100) scales the time
	@$(call apt_install,nghttp2-client python3)
	@$(NODEJS) bench/against/main.ts --commit="$$COMMIT" --figures="$$FIGURES" --percent=$(or $(PERCENT),100)

sim: install ## Simulate raft clusters for SECONDS (60) each, with SEEDS (1000) seeds or for MINUTES, beginning with seed FIRST
	@$(NODEJS) test-cluster/simulators/raft/main.ts --seconds $(or $(SECONDS),60) $(SEEDS:%=--seeds %) $(MINUTES:%=--minutes %) $(FIRST:%=--first %)

nemesis: root build ## Inject faults into a cluster of NODES (3) managers for MINUTES (10) while clients write, with DATASTORE=etcd also into etcd; SEED repeats a run
	@$(NODEJS) test-cluster/faults/nemesis/main.ts --minutes $(or $(MINUTES),10) --nodes $(NODES) $(if $(SEED),--seed $(SEED))

nemesis-agents: root build ## Inject faults into the agents of NODES (3) nodes for MINUTES (10) while services change; SEED repeats a run
	@$(NODEJS) test-cluster/faults/nemesis/main.ts --agents --minutes $(or $(MINUTES),10) --nodes $(NODES) $(if $(SEED),--seed $(SEED))

upgrade-test: root build ## Create a cluster with the commit FROM, upgrade it node by node under traffic, and compare what scripts read from both
	@[ -n "$(FROM)" ] || { echo "FROM is not set. Choose a commit, for example: make $@ FROM=b30b4d39"; exit 1; }
	@$(NODEJS) test-cluster/release/upgrade/main.ts --from $(FROM)

# test-cluster/harness/runner/verify/long-tests.ts lists the tests of these three targets.
IS_PLAN = $(filter-out 0,$(PLAN))
verify: ## Prove HEAD or COMMIT with the long tests that `make test` leaves out. ONLY=GLOB selects some, PLAN=1 lists them, and CORES limits the load
verify-release: ## Like `make verify`, with installation, emulated machines and the long repeats
verify-changed: ## Like both, with only the tests that the working tree's changes since the commit SINCE need
verify verify-release verify-changed: $(if $(IS_PLAN),,root) node_modules/.installed
	@exec $(NODEJS) test-cluster/harness/runner/verify/main.ts $@ --commit="$$COMMIT" --since="$$SINCE" --only="$$ONLY" --cores="$$CORES" $(if $(IS_PLAN),--plan)

long-test-packages: test-packages docker-clients
	@$(NODEJS) test-cluster/harness/runner/prepare.ts --long

vm-test-packages: test-packages vm-packages

install-test-packages: vm-test-packages deb
	@$(call apt_install,qemu-system-arm $(CROSS_PACKAGES_arm64))

clean: down ## Stop the cluster, and remove the build and node_modules
	rm -rf dist build node_modules
