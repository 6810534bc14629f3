// Command gen generates the assembly of package kernel, or with -pkg auto that of package internal/model/engines/auto:
//
//	go run . -pkg kernel -out ../asm_amd64.s -stubs ../asm_amd64.go
//
// It is a separate module, so that building Tidemill does not need avo. The comments of the Go functions in those
// packages are the specification. The generated code must compute the same sums in the same order.
package main

import (
	"flag"
	"os"

	. "github.com/mmcloughlin/avo/build"
)

func main() {
	if flagValue("pkg") == "auto" {
		emitAutoLoops()
	} else {
		emitKernelLoops()
	}
	Generate()
	if err := encodeBFloat16Placeholders(); err != nil {
		panic(err)
	}
}

// flagValue returns the value of one of the flags that avo parses later.
func flagValue(name string) string {
	set := flag.NewFlagSet("gen", flag.ExitOnError)
	for _, each := range []string{"pkg", "out", "stubs"} {
		set.String(each, "", "as for avo")
	}
	_ = set.Parse(os.Args[1:]) // an error ends the program
	return set.Lookup(name).Value.String()
}

// emitKernelLoops emits all loops of package kernel.
func emitKernelLoops() {
	ConstraintExpr("!noasm")
	for mr := 1; mr <= 12; mr++ {
		for _, half := range []bool{false, true} {
			emitGemm512(mr, 1, half)
			emitGemm512(mr, 2, half)
			if mr <= 3 {
				emitGemm512(mr, 8, half)
			}
		}
	}
	for mr := 1; mr <= 6; mr++ {
		for _, masked := range []bool{false, true} {
			emitGemm256(mr, 1, masked)
			emitGemm256(mr, 2, masked)
		}
		if mr <= 2 {
			emitGemm256(mr, 4, false)
		}
	}
	for mr := 1; mr <= tileRows; mr++ {
		for _, of := range operands256 {
			emitMatmulTiles256(mr, of)
		}
	}
	for mr := 1; mr <= tileRows512; mr++ {
		for _, of := range operands512 {
			emitMatmulTiles512(mr, of)
		}
	}
	strip(32)
	strip(64)
	emitPackTile256()
	emitPackTile512()
	emitPrefetchLoop()
	emitHashLookupSteps()
	emitPackPanel512()
	emitPackPanel256()
	emitTranspose8()
	emitTransposedDot512(1)
	emitTransposedDot512(2)
	emitTransposedDot256()
	emitPairRows512()
	emitToBFloat16AVX512()
	emitSwapPairs256()
	emitSwapRows256()
	emitVectorLoops512()
	emitVectorLoops256()
	emitRowLoops()
	emitSumRowGroups(64)
	emitSumRowGroups(32)
	emitAddShared(64)
	emitAddShared(32)
	emitOptimizerRowUpdates()
	columns()
	emitRandomNormals(false)
	emitRandomNormals(true)
	sha256x8()
}
