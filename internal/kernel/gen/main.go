// Command gen generates the assembly of package kernel, or with -pkg auto that of package internal/engine/auto:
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
		autoLoops()
	} else {
		kernelLoops()
	}
	Generate()
	if err := spell(); err != nil {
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

// kernelLoops emits all loops of package kernel.
func kernelLoops() {
	ConstraintExpr("!noasm")
	for mr := 1; mr <= 12; mr++ {
		for _, half := range []bool{false, true} {
			gemm512(mr, 1, half)
			gemm512(mr, 2, half)
			if mr <= 3 {
				gemm512(mr, 8, half)
			}
		}
	}
	for mr := 1; mr <= 6; mr++ {
		for _, masked := range []bool{false, true} {
			gemm256(mr, 1, masked)
			gemm256(mr, 2, masked)
		}
		if mr <= 2 {
			gemm256(mr, 4, false)
		}
	}
	for mr := 1; mr <= tileRows; mr++ {
		for _, of := range operands256 {
			tiles256(mr, of)
		}
	}
	for mr := 1; mr <= tileRows512; mr++ {
		for _, of := range operands512 {
			tiles512(mr, of)
		}
	}
	strip(32)
	strip(64)
	interleave256()
	interleave512()
	prefetches()
	probes()
	pack512()
	pack256()
	transpose8()
	turnedDot(1)
	turnedDot(2)
	turnedDot256()
	pairRows512()
	halve512()
	swapHalves256()
	swapRows256()
	vectors512()
	vectors256()
	rowLoops()
	sumGroups(64)
	sumGroups(32)
	addShared(64)
	addShared(32)
	rowUpdates()
	columns()
	normals(false)
	normals(true)
	sha256x8()
}
