#!/usr/bin/env bash
# Compiles kernels.cu to PTX, which a driver compiles for its GPU. With --check, the output is compared with the committed PTX. The compiler
# is the nvidia-cuda-nvcc wheel, with the headers of nvidia-cuda-runtime, in the versions of requirements.txt. It needs no GPU.
#
#   bash internal/model/engines/cuda/kernels/build.sh PYTHON [--check]
set -euo pipefail
python=$1
cd "$(dirname "${BASH_SOURCE[0]}")"
toolkit=$("$python" -c 'import nvidia.cu13; print(list(nvidia.cu13.__path__)[0])')
export PATH="$toolkit/bin:$PATH"
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
nvcc -ptx -arch=compute_80 kernels.cu -o "$tmp/all.ptx"
# The compiler writes its own PTX version, which older drivers would reject although they can compile the code. The kernels use nothing newer
# than PTX 7.0; the ptxas test below checks that.
sed -e 's/^\.version .*/.version 7.0/' -e '/^\/\//d' -e '/^[[:space:]]*$/d' "$tmp/all.ptx" >"$tmp/kernels.ptx"
if [ "${2:-}" = --check ]; then
  gzip -dc kernels.ptx.gz | cmp - "$tmp/kernels.ptx"
else
  gzip -9nc "$tmp/kernels.ptx" >kernels.ptx.gz
fi
# ptxas accepts the PTX for each generation of GPUs, and the driver's error codes are those of cuda.h.
TIDEMILL_TEST_CUDA=$toolkit go test -count=1 . ../driver
