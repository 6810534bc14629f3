#!/bin/sh
# Checks the GPU engine on this machine, and writes cuda-check.json to this folder. It needs NVIDIA's driver, but not Go. Flags are passed to
# the check program.
cd "$(dirname "$0")" && exec ./check -tests "$PWD/cuda.test" "$@"
