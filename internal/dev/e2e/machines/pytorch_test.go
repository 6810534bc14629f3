package machines

import (
	"math"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/jobs"
)

// A stored graph from PyTorch first predicts as PyTorch did, and then trains to the same bits with and without a crash of its node.
func TestCoresWithAGraphFromPyTorch(t *testing.T) {
	const model = "architecture: {kind: graph, file: pytorch.graph}\ntrain: {snapshot: {every: 1000 rows}}\n"
	byPyTorch := []float64{0.06372786, 0.84904426, 0.08722794} // testdata/pytorch_graph.py prints them
	s := newSite(t)
	s.start("head", s.host(96, 4))
	s.produce(8000, 2)
	s.submit("whole", model, "--until-end")
	whole := s.await("whole", finished)

	first := whole
	first.Champion = 1
	got := s.firstPrediction(s.head, first)
	if !slices.EqualFunc(got, byPyTorch, func(a, b float64) bool { return math.Abs(a-b) < 1e-6 }) {
		t.Errorf("the first version predicts %v, and PyTorch %v", got, byPyTorch)
	}

	s.submit("killed", model, "--until-end")
	s.await("killed", func(st jobs.Status) bool { return st.Examples > 1000 })
	s.head.Kill()
	s.start("head", nil)
	killed := s.await("killed", finished)
	if killed.Examples != 8000 || killed.Digest != whole.Digest {
		t.Errorf("after a crash, %d rows give the digest %s instead of %s", killed.Examples, killed.Digest, whole.Digest)
	}
}
