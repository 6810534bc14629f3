package progress

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

func specWithLabel(labelType string) *tidemill.Spec {
	return &tidemill.Spec{Label: tidemill.LabelSpec{Column: "y", Type: labelType}}
}

// Sums give the metrics of single rows up to rounding. Classes without weights give the gate the same bits.
func TestBatchSumsAgreeWithRows(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		labelType := rapid.SampledFrom([]string{tidemill.Binary, tidemill.Multiclass, tidemill.Regression}).Draw(t, "label")
		weighted := rapid.Bool().Draw(t, "weighted")
		spec := specWithLabel(labelType)
		rows, sums := NewForJob(spec), NewForJob(spec)
		for batch := range rapid.IntRange(1, 6).Draw(t, "batches") {
			outs := random(rapid.Uint64().Draw(t, "seed"), rapid.IntRange(1, 700).Draw(t, "rows"))
			var weights []float32
			for i := range outs {
				switch labelType {
				case tidemill.Multiclass:
					outs[i].Label = float32(int(5 * outs[i].Score))
				case tidemill.Regression:
					outs[i].Label += outs[i].Score
				}
				if weighted {
					weights = append(weights, 0.3*float32((i+batch+1)%4))
				}
			}
			partition, first := rapid.IntRange(0, 1).Draw(t, "partition"), rows.Examples()
			encoded, err := AppendBatchSums(nil, spec, outs, weights)
			err = errors.Join(err, sums.AddBatchSums(partition, first, encoded),
				rows.Add(partition, first, AppendEncodedOutcomes(nil, outs), AppendExampleWeights(nil, weights)))
			if err != nil {
				t.Fatal(err)
			}
		}
		stored, _ := sums.AppendBinary(nil)
		sums, err := Load(stored)
		if err != nil {
			t.Fatal(err)
		}
		for _, got := range []jobs.Report{sums.Total(), sums.Since(0)} {
			want := rows.Total()
			for i := 1; i < reflect.TypeOf(want).NumField(); i++ {
				if a, b := reflect.ValueOf(got).Field(i).Float(), reflect.ValueOf(want).Field(i).Float(); math.Abs(a-b) > 1e-9*max(1, b) || got.Examples != want.Examples {
					t.Fatalf("sums give %+v, rows %+v", got, want)
				}
			}
		}
		exact := sums.Weight() == rows.Weight() && sums.total.Label == rows.total.Label && slices.Equal(sums.Prior(5), rows.Prior(5))
		if labelType != tidemill.Regression && !weighted && !exact {
			t.Fatalf("the baseline is %v, and %v with single rows", sums.Prior(5), rows.Prior(5))
		}
	})
}

func FuzzAddBatchSums(f *testing.F) {
	spec := specWithLabel(tidemill.Binary)
	for _, weights := range [][]float32{nil, {1, 0, 2.5}} {
		sums, _ := AppendBatchSums(nil, spec, random(5, 3), weights)
		f.Add(sums)
	}
	f.Fuzz(func(t *testing.T, sums []byte) {
		s := NewForJob(spec)
		if err := s.AddBatchSums(0, 0, sums); err != nil && (!errors.Is(err, tidemill.ErrCorrupt) || s.Examples() > 0) {
			t.Fatalf("%d examples were added before the error %v", s.Examples(), err)
		}
		s.Total()
	})
}

// BenchmarkAddBatch measures the home shard's work for a batch of 512 rows.
func BenchmarkAddBatch(b *testing.B) {
	spec, outs := specWithLabel(tidemill.Binary), random(1, 512)
	s, rows := NewForJob(spec), AppendEncodedOutcomes(nil, outs)
	sums, _ := AppendBatchSums(nil, spec, outs, nil)
	b.Run("rows", func(b *testing.B) {
		for b.Loop() {
			_ = s.Add(0, s.Examples(), rows, nil)
		}
	})
	b.Run("sums", func(b *testing.B) {
		for b.Loop() {
			_ = s.AddBatchSums(0, s.Examples(), sums)
		}
	})
}
