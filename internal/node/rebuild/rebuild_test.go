package rebuild

import (
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
)

// The tolerance must be relative: for a large regression prediction, a difference in the last bit already exceeds 1e-5.
func TestAnswersOfTwoLevels(t *testing.T) {
	const last = 20_000
	if !withinTolerance([]float32{0.5, last}, []float32{0.5, math.Nextafter32(last, math.MaxFloat32)}, 1e-5) {
		t.Error("answers that differ in the last bit are not taken for the same")
	}
	if withinTolerance([]float32{0.5}, []float32{0.501}, 1e-5) || withinTolerance([]float32{0.5}, nil, 1e-5) {
		t.Error("answers that differ are taken for the same")
	}
}

// Only the release that trained a snapshot's rounds trains them again.
func TestOtherReleaseIsNamed(t *testing.T) {
	last := &snapshot.Manifest{Number: 1, Release: tidemill.Release}
	if _, err := findSnapshotRange(t.Context(), nil, last, 0); err != nil {
		t.Fatal(err)
	}
	last.Release = upgrade.PreviousRelease
	_, err := findSnapshotRange(t.Context(), nil, last, 0)
	if no, ok := errors.AsType[*notRebuildableError](err); !ok || !strings.Contains(no.why, "rebuild it with release 85f9f36") {
		t.Errorf("the error is %v", err)
	}
}
