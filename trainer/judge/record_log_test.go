package judge_test

import (
	"log/slog"
	"slices"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
)

// Replicas refuse a constant that has more values than the withdrawn version has outputs.
func TestConstantHasTheWithdrawnVersionsClasses(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	s := tidemill.Spec{Model: "m", Label: tidemill.LabelSpec{Column: "y", Type: tidemill.Multiclass, Classes: []string{"a", "b"}}}
	if err := snapshot.WriteVersion(t.Context(), b, &snapshot.VersionFiles{Version: tidemill.Version{Model: "m", Number: 1}, Spec: s}); err != nil {
		t.Fatal(err)
	}
	l := &record.DecisionLog{Bucket: b, Model: "m", Logger: slog.New(slog.DiscardHandler)}
	if got := l.BaselineForVersion(t.Context(), 1, predict.NewBaselineFromValues(&s, []float32{0.25, 0.25, 0.5}, 100)); !slices.Equal(got, []float32{0.5, 0.5}) {
		t.Errorf("the constant is %v", got)
	}
}
