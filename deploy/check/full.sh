#!/usr/bin/env bash
# Runs the tests that need real servers. They run in their own network, mount and process namespaces, so they reach no other
# machine and leave no process behind.
#
#   bash deploy/check/full.sh kubernetes [FLAGS]   FLAGS go to the test, such as -test.run TestKubernetes/variants/tls
#   bash deploy/check/full.sh s3
#
# micromamba installs the servers that are not on PATH into a temporary folder. TIDEMILL_TEST_PROGRAM names a tidemill that was
# built with the tag cloud; without it, one is built.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

# Each entry is a program and its package in conda-forge.
needs=(weed:seaweedfs=4.18 bwrap:bubblewrap)
case ${1:-} in
kubernetes) test=TestKubernetes needs+=(kube-apiserver:kubernetes-server etcd:etcd helm:kubernetes-helm kubectl:kubernetes-client minio:minio-server) ;;
s3) test=TestS3 ;;
*) echo "usage: $0 kubernetes|s3 [test flags]" >&2; exit 2 ;;
esac
shift

isolate=(unshare --net --mount --pid --fork --mount-proc --kill-child)
[ "$(id -u)" = 0 ] || isolate+=(--map-root-user)
PATH=$PATH:/usr/sbin:/sbin
"${isolate[@]}" ip link set lo up ||
  { echo "this test needs Linux, unshare (util-linux), ip (iproute2), and either root or unprivileged user namespaces" >&2; exit 1; }

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
programs=() packages=()
for need in "${needs[@]}"; do
  command -v "${need%%:*}" >/dev/null || { programs+=("${need%%:*}"); packages+=("${need#*:}"); }
done
if [ ${#packages[@]} -gt 0 ]; then
  command -v micromamba >/dev/null ||
    { echo "not on PATH: ${programs[*]}. Install them, or install micromamba (https://mamba.readthedocs.io), which fetches ${packages[*]} from conda-forge" >&2; exit 1; }
  micromamba create --quiet --yes --prefix "$tmp/servers" --override-channels --channel conda-forge "${packages[@]}"
fi

mkdir "$tmp/bin"
tags=cloud,disable_grpc_modules
if [ -n "${TIDEMILL_TEST_PROGRAM:-}" ]; then
  cp "$TIDEMILL_TEST_PROGRAM" "$tmp/bin/tidemill"
else
  go -C ../.. build -tags $tags -o "$tmp/bin/tidemill" ./cmd/tidemill
fi
if [ $test = TestS3 ]; then
  go -C ../.. test -c -tags $tags -o "$tmp/bin/cloudblob.test" ./internal/store/snapshot/cloudblob
  go -C ../.. test -c -tags $tags -o "$tmp/bin/input.test" ./internal/cli/input
else
  go -C ../.. build -o "$tmp/bin/nats-server" github.com/nats-io/nats-server/v2
fi
go test -c -o "$tmp/check.test" .

PATH=$tmp/bin:$PATH:$tmp/servers/bin TIDEMILL_TEST_ISOLATED=1 \
  "${isolate[@]}" "$tmp/check.test" -test.v -test.timeout 1h -test.run "^$test\$" "$@"
