package evidence

import (
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

const (
	// RarePerTest is the number of rare labels on which the gate tests a version of a backlog.
	RarePerTest = 100
	// MaxTestOffsets is the largest number of offsets that such a test covers.
	MaxTestOffsets = 500_000
)

// A Count describes a stretch of a topic.
type Count struct {
	Offsets int64
	Rows    int64 // number of rows that the job can train on
	Rare    int64 // number of these rows whose label is not the usual one
}

// NeedsRareLabels reports whether a job's loss depends on its rare labels. That is not so if its task has a baseline of its own: all
// rows of a recommender have the same label, and the zeros of a series count like its other values.
func NeedsRareLabels(s *tidemill.Spec) bool {
	return !task.HasOwnBaseline(s) && s.Architecture.GraphLoss == nil
}

// ForTest returns the evidence that a test on the given number of rows needs.
func ForTest(s *tidemill.Spec, rows int64) Count {
	want := Count{Offsets: rows, Rows: rows * 9 / 10} // a few bad rows do not lengthen a test
	if NeedsRareLabels(s) {
		want.Rare = RarePerTest
	}
	return want
}

// Share returns the share of the wanted evidence that c has. It may exceed 1.
func (c Count) Share(want Count) float64 {
	share := math.Inf(1)
	for _, n := range [][2]int64{{c.Rows, want.Rows}, {c.Rare, want.Rare}} {
		if n[1] > 0 {
			share = min(share, float64(n[0])/float64(n[1]))
		}
	}
	return share
}

// OffsetsFor estimates how many offsets like those of c hold the wanted evidence. The result is at most MaxTestOffsets.
func (c Count) OffsetsFor(want Count) int64 {
	if share := c.Share(want); share > 0 {
		return int64(min(MaxTestOffsets, float64(c.Offsets)/share))
	}
	return MaxTestOffsets
}
