//go:build !noasm && !amd64.v3

package auto

import (
	"unsafe"

	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// useAssembly is true if the loops of numeric_kernels.go run their assembly versions. Machines with AVX-512 run the same code.
var useAssembly = kernel.Best() >= kernel.AVX2

// These lines fail to compile if a size differs from the one that the assembly was generated for.
var (
	_ [16]struct{}  = [buckets]struct{}{}
	_ [32]struct{}  = [units]struct{}{}
	_ [6]struct{}   = [depth]struct{}{}
	_ [8]struct{}   = [unsafe.Sizeof(splitNode{})]struct{}{}
	_ [4]struct{}   = [unsafe.Sizeof(splitOnBins{})]struct{}{}
	_ [48]struct{}  = [unsafe.Offsetof(treeHistogramColumn{}.cell)]struct{}{}
	_ [560]struct{} = [unsafe.Sizeof(treeHistogramColumn{})]struct{}{}
)
