#!/usr/bin/env bash
# Compiles the bridge for the CPU architectures of GPU servers. The compiler is a pinned version of the ziglang wheel, which produces the same
# bytes on every machine. With --check, the output is compared with the committed binaries.
#
#   bash internal/model/engines/cuda/driver/bridge/build.sh PYTHON [--check]
set -euo pipefail
python=$1
cd "$(dirname "${BASH_SOURCE[0]}")"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
for arch in amd64:x86_64 arm64:aarch64; do
  # The oldest systems that the drivers still support have glibc 2.17.
  "$python" -m ziglang cc -target "${arch#*:}-linux-gnu.2.17" -Os -s -fno-sanitize=all -Wall -Wextra -Werror -Wl,--build-id=none -o "$tmp/bridge" bridge.c -ldl -lpthread
  if [ "${2:-}" = --check ]; then
    cmp "$tmp/bridge" "bridge_linux_${arch%:*}"
  else
    cp "$tmp/bridge" "bridge_linux_${arch%:*}"
  fi
done
