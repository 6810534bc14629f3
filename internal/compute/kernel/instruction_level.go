package kernel

import "fmt"

// # Assembly by instruction level
//
// Plain Go reaches 5 to 8 GFLOP/s on a core that can do over 100. The inner loops are therefore methods of kernel.Level (Generic, AVX2,
// AVX512), which is detected once. The assembly is generated with avo in a separate module, so a build needs only Go; CI regenerates and
// compares it.
//
// The matrix kernels add products in ascending order of the shared dimension, so blocking and packing change no bit. A row gets the same
// result alone as in a batch, which matters because the gate scores batches and serving scores single rows.
//
// The loops of auto (auto/numeric_kernels.go) fuse nothing and keep the order of every sum, so they need no numeric profile.
//
// Rejected:
//   - Several accumulators for thin shapes. They are faster for single rows, but the order of summation would depend on the batch's shape.
//   - OpenBLAS. It needs cgo, and its order of summation depends on threads and version.
//   - Hand-written assembly. 5,000 lines could not be reviewed.
//   - Storing activations packed. It saves 2 to 3 %, and every other reader would have to know the layout.
//
// Limits. The kernels that use bfloat16 instructions lack this tuning.

// Level is an instruction level. Its methods are the package's inner loops at that level; the zero Level is Generic.
// Results are bit-identical within a level. Between levels they differ only by rounding: AVX2 and AVX512 fuse
// multiplication and addition, and Dot uses more partial sums with wider vectors.
type Level uint8

// The instruction levels. A build with the tag noasm, or for an architecture other than amd64, has only Generic.
const (
	Generic Level = iota // plain Go
	AVX2                 // AVX2 and FMA
	AVX512               // AVX-512 F, and BMI2
)

var levelNames = [...]string{"generic", "avx2", "avx512"}

// String returns the level's name as used in a numeric profile.
func (l Level) String() string {
	if int(l) < len(levelNames) {
		return levelNames[l]
	}
	return fmt.Sprintf("level %d", uint8(l))
}

// ParseLevel is the inverse of String. ok is false if the name is unknown.
func ParseLevel(name string) (l Level, ok bool) {
	for l, s := range levelNames {
		if s == name {
			return Level(l), true
		}
	}
	return Generic, false
}

// Best returns the highest level that this machine and build support. All lower levels are supported too.
func Best() Level { return best() }

// SupportedLevels lists the levels of this machine and build, ascending, Generic first.
func SupportedLevels() []Level {
	all := []Level{Generic}
	for l := AVX2; l <= Best(); l++ {
		all = append(all, l)
	}
	return all
}
