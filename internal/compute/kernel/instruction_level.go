package kernel

import "fmt"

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
