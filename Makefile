# Run `make help` to list the targets.

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c

VERSION := $(shell sed -n 's/^const Release = "\(.*\)"$$/\1/p' release.go)
PLATFORMS := linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
BIN := tidemill
DIST := dist
LDFLAGS := -s -w
# Releases include the cloud object stores. Google Cloud Storage is called over HTTP, so its 148 gRPC packages are left out.
RELEASE_TAGS := cloud,disable_grpc_modules
# With TRIM empty, a build reuses the cached output of `go build` and `go test`.
TRIM := -trimpath
# Builds for amd64 are optimized with this CPU profile. It is not named default.pgo, because `go run` and `go test` would then compile
# every library twice. Other architectures do without: their compiler fuses arithmetic across inlined calls, which would change models.
PROFILE := cmd/tidemill/amd64.pgo
PYTHON ?= python3
PKG ?= ./...
FUZZTIME ?= 60s

.DEFAULT_GOAL := help

.PHONY: help build profile tensorflow kernels cuda-check cuda-check-bundle test full list-full test-tensorflow race fuzz clients-full lint release wheels site clean

help: ## this list
	@grep -hE '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | awk -F ':.*## ' '{printf "  %-17s %s\n", $$1, $$2}'

build: ## ./tidemill for this machine
	CGO_ENABLED=0 go build -trimpath -pgo=$(if $(filter amd64/v1,$(shell go env GOARCH)/$(shell go env GOAMD64)),$(PROFILE),off) -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/tidemill

profile: ## renew the CPU profile with which build and release optimize; needs an idle amd64 machine
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT \
		&& TIDEMILL_TEST_LONG=1 go test -trimpath -run '^$$' -bench TimedCommands -benchtime 2x -o "$$dir/test" -cpuprofile "$$dir/cpu" ./cmd/tidemill \
		&& mv "$$dir/cpu" $(PROFILE)

# Loads the cgo settings for TensorFlow from a generated file. LIBTENSORFLOW=DIR uses the libraries in DIR instead of the wheel's.
TENSORFLOW = env="$$(go run ./internal/model/engines/tensorflow/setup)" && set -a && . "$$env" && set +a

tensorflow: ## ./tidemill with the engine tensorflow; needs cc, and Python with pip to fetch the library
	$(TENSORFLOW) && go build $(TRIM) -tags tensorflow -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/tidemill
	@{ "$(abspath $(BIN))" doctor --data-dir "$$(mktemp -d)" || true; } | grep 'engine tensorflow: version'

test-tensorflow: ## the tests of the engine tensorflow
	$(TENSORFLOW) && go vet -tags tensorflow ./internal/model/engines/tensorflow ./internal/dev/e2e/training ./cmd/tidemill \
		&& go test -tags tensorflow ./internal/model/engines/tensorflow/... ./internal/model ./internal/model/scorer \
		&& go test -tags tensorflow -run TensorFlow ./internal/dev/e2e/training \
		&& TIDEMILL_TEST_SLOW=1 go test -tags tensorflow -run 'TestEveryTaskAtEveryEntrance/graph' ./cmd/tidemill \
		&& TIDEMILL_TEST_SLOW=1 go test -tags tensorflow -run TestGraphsOfEarlierReleases ./cmd/tidemill

kernels: ## recompile the GPU kernels and the bridge after a change to internal/model/engines/cuda; needs Python with pip
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && $(PYTHON) -m venv "$$dir" \
		&& "$$dir/bin/pip" install --quiet -r internal/model/engines/cuda/kernels/requirements.txt \
		&& bash internal/model/engines/cuda/kernels/build.sh "$$dir/bin/python" && bash internal/model/engines/cuda/driver/bridge/build.sh "$$dir/bin/python"

cuda-check: ## run the tests, sanitizer, benchmarks and a Keras job on this machine's NVIDIA GPU, and write cuda-check.json
	go run ./internal/dev/cudacheck

cuda-check-bundle: ## dist/cuda-check: cuda-check as a folder for a machine that has a GPU but no Go; start it with run.sh
	rm -rf $(DIST)/cuda-check && mkdir -p $(DIST)/cuda-check
	CGO_ENABLED=0 go build -trimpath -ldflags '-s -w' -o $(DIST)/cuda-check/check ./internal/dev/cudacheck
	CGO_ENABLED=0 go test -c -trimpath -ldflags '-s -w' -o $(DIST)/cuda-check/cuda.test ./internal/model/engines/cuda
	cp internal/dev/cudacheck/run.sh $(DIST)/cuda-check/
	@du -sh $(DIST)/cuda-check

test: ## all tests, or those of PKG=./ps
	GOGC=400 go test -vet=off $(PKG)

# full-disk fills a 1 GB disk for half an hour. FULL_SECONDS=60 shortens the run, and FULL_RATE=10MB limits the load on the machine.
FULL_SECONDS ?= 1800
FULL_RATE ?=

FULL := full-go full-cores full-more full-python full-oldest-keras full-schedules full-mutants full-mapped full-duckdb full-debezium full-fuzz full-clients full-ptx full-shap full-kubernetes full-s3 full-disk full-soak full-speed

.PHONY: $(FULL)

full: ## all long checks in sequence, for an idle machine; each full-… target runs one of them
	$(MAKE) -j1 $(FULL)

list-full:
	@echo $(FULL)

full-go: ## all Go tests at full size, with new seeds and with timing checks
	TIDEMILL_TEST_LONG=1 go test -count=1 -p 1 -timeout 2h $(PKG)

ROLES := ./worker/... ./ps/... ./trainer/... ./serving/... ./internal/node/...

full-cores: ## the default tests of the roles with GOMAXPROCS=1 and 32
	for n in 1 32; do GOGC=400 go test -count=1 -vet=off -exec "env GOMAXPROCS=$$n" $(ROLES); done

full-more: ## the steps that do not fit into .ci/run, at full size
	TIDEMILL_TEST_LONG=1 bash .ci/run more

full-python: ## the Python tests with new seeds, among them random SQL statements and 1,000 streams compared with DuckDB
	TIDEMILL_TEST_LONG=1 bash .ci/run python

full-oldest-keras: ## the tests of the Keras export and its jobs, with the oldest Keras and TensorFlow that the package allows
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && $(PYTHON) -m venv "$$dir" \
		&& TIDEMILL_PROGRAM=tensorflow "$$dir/bin/pip" install --quiet './python[keras,pandas,dev]' \
			$$(grep '^keras = ' python/pyproject.toml | grep -oE '[a-z]+>=[0-9.]+' | sed 's/>=/==/') \
		&& cd python && TIDEMILL_BINARY="$$dir/bin/tidemill" TIDEMILL_REQUIRE=1 TIDEMILL_REQUIRE_TENSORFLOW=1 \
			"$$dir/bin/pytest" -q -p no:cacheprovider tests/test_keras*.py

full-schedules: ## the gate under 1,000 simulated schedules of faults
	go test -count=1 -timeout 2h -run TestGateUnderFaults ./internal/dev/sim/roles -schedules 1000

full-mutants: ## all mutants of the protocol, each of which the simulator must catch
	go run ./internal/dev/sim/mutants
	go run ./internal/dev/gatebench/rules

full-mapped: ## the simulator and chaos, with all but the tiniest tables in mapped files; needs Linux, and TMPDIR on a disk
	go test -tags tinymap -count=1 -timeout 1h ./internal/dev/sim/...
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && go build -tags tinymap -o "$$dir/tidemill" ./cmd/tidemill \
		&& "$$dir/tidemill" bench chaos --seconds 60 --runs 3

full-duckdb: ## windowed aggregates and joins compared with DuckDB, which pip fetches
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && $(PYTHON) -m venv "$$dir" && "$$dir/bin/pip" install --quiet duckdb \
		&& "$$dir/bin/python3" -c 'import duckdb' && PATH="$$dir/bin:$$PATH" TIDEMILL_TEST_LONG=1 go test -count=1 -v -run '^TestDuckDB$$' ./internal/input/windowed \
		&& PATH="$$dir/bin:$$PATH" TIDEMILL_TEST_LONG=1 TIDEMILL_TEST_DUCKDB=1 go test -count=1 -timeout 20m -v -run '^TestRandomJoins$$' ./internal/dev/e2e/fleet

full-debezium: ## a PostgreSQL table through Debezium and Kafka Connect, compared with DuckDB; needs Java 17, Maven and micromamba
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && chmod a+x "$$dir" && $(PYTHON) -m venv "$$dir/venv" && "$$dir/venv/bin/pip" install --quiet duckdb \
		&& micromamba create -q -y --always-copy -p "$$dir/postgres" -c conda-forge postgresql=17 \
		&& mvn -q -f internal/stream/source/kafka/testdata/connect/pom.xml dependency:copy-dependencies -DoutputDirectory="$$dir/jars" \
		&& TIDEMILL_POSTGRES="$$dir/postgres/bin" TIDEMILL_KAFKA_JARS="$$dir/jars" TIDEMILL_TEST_PYTHON="$$dir/venv/bin/python" \
			go test -count=1 -timeout 20m -v -run '^TestDebezium$$' ./internal/dev/e2e/fleet

full-fuzz: ## every fuzz target for five seconds
	go run ./internal/dev/fuzz -time 5s $(PKG)

full-clients: ## KServe's and MLServer's clients against serving; pip fetches them, some 500 MB
	TIDEMILL_REQUIRE_CLIENTS=1 go test -count=1 -run TestHeavyClients ./cmd/tidemill

clients-full: full-clients

full-ptx: ## all cases of the GPU engine's tests on its PTX, a mutant of every kernel, and the tests as on a T4; needs g++
	TIDEMILL_TEST_LONG=1 TIDEMILL_TEST_PTX=1 go test -count=1 -timeout 1h ./internal/model/engines/cuda
	STANDIN_GPUS=75 TIDEMILL_TEST_PTX=1 go test -count=1 -skip Swapped ./internal/model/engines/cuda

full-kubernetes: ## the Helm chart on a real API server, with its containers as local processes; needs Linux and micromamba
	bash deploy/check/full.sh kubernetes

full-s3: ## the store's conformance suite, a backup and a restore on SeaweedFS, also with network faults; needs Linux and micromamba
	bash deploy/check/full.sh s3

full-shap: ## feature contributions compared with the shap package, which pip fetches (300 MB)
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && go build -o "$$dir/tidemill" ./cmd/tidemill \
		&& $(PYTHON) -m venv "$$dir/venv" && TIDEMILL_PROGRAM="$$dir/tidemill" "$$dir/venv/bin/pip" install --quiet shap './python[pandas,dev]' \
		&& TIDEMILL_BINARY="$$dir/tidemill" "$$dir/venv/bin/pytest" -q -p no:cacheprovider python/tests/test_shap.py

full-disk: ## half an hour on a small disk that is always full; FULL_SECONDS=60 is shorter
	dir="$$(mktemp -d)" && trap 'rm -rf "$$dir"' EXIT && go build -o "$$dir/tidemill" ./cmd/tidemill \
		&& "$$dir/tidemill" bench disk --disk 1GB --seconds $(FULL_SECONDS) --kills 3 $(if $(FULL_RATE),--rate $(FULL_RATE))

full-soak: ## each role's memory over an hour of steady events and requests; needs Linux
	TIDEMILL_TEST_LONG=1 TIDEMILL_TEST_SOAK=1h go test -count=1 -timeout 90m -v -run '^TestSoak$$' ./internal/dev/e2e/fleet

full-speed: ## CPU time of training and of every feature against the last release; pip fetches the peers
	TIDEMILL_TEST_LONG=1 go test -count=1 -timeout 3h -v -run '^TestSpeed(OfFeatures)?$$' ./cmd/tidemill -pairs 9

race: ## all tests with the race detector, or those of PKG=./ps
	go test -race -short $(PKG)

fuzz: ## every fuzz target for FUZZTIME=60s, or those of PKG=./ps
	go run ./internal/dev/fuzz -time $(FUZZTIME) $(PKG)

lint: ## gofmt and the linters that every change must pass
	bash .ci/run format lint

# The linker drops debug information (-w), so the compiler need not write it. GOGC=400 cuts the build time by a quarter.
release: ## dist/tidemill-VERSION-OS-ARCH for linux and darwin, with checksums
	rm -rf $(DIST) && mkdir -p $(DIST)
	@for p in $(PLATFORMS); do \
		out=$(DIST)/tidemill-$(VERSION)-$${p%/*}-$${p#*/}; \
		echo "$$out"; \
		pgo=off; [ "$${p#*/}" != amd64 ] || pgo=$(PROFILE); \
		GOGC=400 CGO_ENABLED=0 GOOS=$${p%/*} GOARCH=$${p#*/} go build -trimpath -pgo="$$pgo" -gcflags=all=-dwarf=false -tags '$(RELEASE_TAGS)' -ldflags '$(LDFLAGS)' -o "$$out" ./cmd/tidemill; \
	done
	@cd $(DIST) && if command -v sha256sum >/dev/null; then sha256sum tidemill-*; else shasum -a 256 tidemill-*; fi >SHA256SUMS

wheels: release ## dist/tidemill-…-PLATFORM.whl, the Python package with the program in it; needs Python with pip
	@for p in $(PLATFORMS); do \
		GOOS=$${p%/*} GOARCH=$${p#*/} TIDEMILL_PROGRAM="$(abspath $(DIST))/tidemill-$(VERSION)-$${p%/*}-$${p#*/}" \
			$(PYTHON) -m pip wheel --quiet --no-deps --wheel-dir $(DIST) ./python; \
	done
	@ls $(DIST)/*.whl

# The site's reference of commands comes from PROGRAM. By default, that is built from the checkout.
PROGRAM ?= $(DIST)/site-tools/tidemill

site: ## dist/site, the manual as a web site; needs Python 3.11 with pip, and npm
	$(PYTHON) -m venv $(DIST)/site-tools
	$(DIST)/site-tools/bin/pip install --quiet --no-compile -r docs/site/requirements.txt
	$(if $(filter file,$(origin PROGRAM)),go build -o $(PROGRAM) ./cmd/tidemill)
	rm -rf $(DIST)/site
	$(DIST)/site-tools/bin/python docs/site/build.py $(PROGRAM) $(DIST)/site

clean: ## remove the output of build, release and site
	rm -rf $(BIN) $(DIST)
