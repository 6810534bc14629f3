#!/usr/bin/env bash
# Compiles kernels.cu to PTX, which a driver compiles for its GPU. With --check the PTX is compared with the one that is here. The
# compiler is the wheel nvidia-cuda-nvcc, with the headers of nvidia-cuda-runtime, in the versions of requirements.txt; it needs no GPU.
#
#   bash internal/engine/cuda/kernels/build.sh PYTHON [--check]
set -euo pipefail
python=$1
cd "$(dirname "${BASH_SOURCE[0]}")"
toolkit=$("$python" -c 'import nvidia.cu13; print(list(nvidia.cu13.__path__)[0])')
export PATH="$toolkit/bin:$PATH"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
nvcc -ptx -arch=compute_80 kernels.cu -o "$tmp/all.ptx"
# The compiler names its own release, and drivers before it would refuse what they can compile: nothing here is newer than
# PTX 7.0, which the test with ptxas below checks.
sed -e 's/^\.version .*/.version 7.0/' -e '/^\/\//d' -e '/^[[:space:]]*$/d' "$tmp/all.ptx" >"$tmp/kernels.ptx"
if [ "${2:-}" = --check ]; then
  gzip -dc kernels.ptx.gz | cmp - "$tmp/kernels.ptx"
else
  gzip -9nc "$tmp/kernels.ptx" >kernels.ptx.gz
fi
# ptxas accepts the PTX for each generation of GPUs, and the driver's error codes are those of cuda.h.
TIDEMILL_TEST_CUDA=$toolkit go test -count=1 . ../driver
