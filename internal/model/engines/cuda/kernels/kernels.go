// Package kernels embeds the engine's GPU kernels in two forms: the CUDA C source, for tests that run it on the CPU,
// and the PTX that build.sh compiles from it, for GPUs.
package kernels

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io"
	"regexp"
	"sync"
)

//go:embed kernels.ptx.gz
var packed []byte

// Source contains kernels.cu and device.h.
//
//go:embed kernels.cu device.h
var Source embed.FS

// PTX returns all kernels, compiled for the compute capability TensorCores.
var PTX = sync.OnceValues(func() ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, fmt.Errorf("read the embedded GPU kernels: %w", err)
	}
	return io.ReadAll(r)
})

// Compute capabilities, written as 75 for 7.5.
const (
	// Oldest is the lowest compute capability that the kernels support, that of the T4.
	Oldest = 75
	// TensorCores is the lowest compute capability with instructions for tf32 and bfloat16 products.
	TensorCores = 80
)

// PTXFor returns the PTX to load on a GPU with the given compute capability. For a GPU without suitable tensor cores
// (below TensorCores), the PTX omits the kernels that use them. It also omits the occupancy hints, which ask for more
// blocks per multiprocessor than such a GPU can hold. All other instructions are the same.
func PTXFor(capability int) ([]byte, error) {
	ptx, err := PTX()
	if err != nil || capability >= TensorCores {
		return ptx, err
	}
	ptx = bytes.Replace(ptx, fmt.Appendf(nil, ".target sm_%d", TensorCores), fmt.Appendf(nil, ".target sm_%d", Oldest), 1)
	var out []byte
	for _, part := range Split(ptx) {
		if !bytes.Contains(part, []byte("mma.sync")) {
			out = append(out, part...)
		}
	}
	return regexp.MustCompile(`\.minnctapersm \d+\n`).ReplaceAll(out, nil), nil
}

// Split cuts a module after each kernel. The first part includes the module's header.
func Split(ptx []byte) [][]byte {
	parts := bytes.SplitAfter(ptx, []byte("\n}\n"))
	return parts[:len(parts)-1]
}

// Version returns a hash of the kernels. Kernels with a different hash may compute different bits.
var Version = sync.OnceValue(func() string {
	ptx, err := PTX()
	if err != nil {
		return "none"
	}
	sum := sha256.Sum256(ptx)
	return hex.EncodeToString(sum[:4])
})
