package inline_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node/inline"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// BenchmarkLossOfLargeRounds trains the default DeepFM on workload.Clicks twice: with one lane, and with 32 lanes whose
// rounds grow to 65,536 rows. For each 2²⁰ rows it prints the ratio of their progressive losses. The second job passes
// through every size of round at the earliest age that allows it.
func BenchmarkLossOfLargeRounds(b *testing.B) {
	const rows, period, chunk = 37 << 20, 1 << 20, 4096
	for _, drift := range []float64{0, 0.5} {
		b.Run(fmt.Sprintf("drift=%v", drift), func(b *testing.B) {
			clicks := &workload.Clicks{Seed: 1, Drift: drift}
			one, many := newRoundLearner(b, clicks, "{lanes: 1}"), newRoundLearner(b, clicks, "{lanes: 32, batch: 2048}")
			for first := int64(0); many.trained < rows; first += chunk {
				batch := clicks.Batch(first, chunk)
				one.add(b, batch, period)
				reported := many.trained / period
				many.add(b, batch, period)
				batch.Release()
				if many.trained/period > reported {
					size, _ := order.RoundSizeAt(&many.Job, reported*period+period/2)
					fmt.Printf("%8d rows, rounds of %5d: loss %.5f against %.5f, ratio %.4f\n", (reported+1)*period, size,
						many.losses[reported]/period, one.losses[reported]/period, many.losses[reported]/one.losses[reported])
				}
			}
		})
	}
}

// roundLearner trains a job on a backlog, each round as one batch.
type roundLearner struct {
	*inline.Learner
	trained int64
	losses  []float64 // the sum of each period's losses
}

func newRoundLearner(b *testing.B, clicks *workload.Clicks, train string) *roundLearner {
	var features []string
	for _, f := range clicks.Schema().Fields()[2:] {
		features = append(features, "{column: "+f.Name+"}")
	}
	doc, err := spec.Parse(fmt.Appendf(nil, "model: m\nstream: {topic: clicks}\nlabel: {column: clicked, positive: 1}\n"+
		"features: [%s]\narchitecture: {kind: deepfm}\ntrain: %s\n", strings.Join(features, ", "), train), "job")
	if err != nil {
		b.Fatal(err)
	}
	if err := doc.Check(clicks.Schema()); err != nil {
		b.Fatal(err)
	}
	whole := *doc.Spec
	whole.Train.Batch, whole.Train.Lanes = int(order.MaxRoundRows(&whole.Train)), 0
	learner, err := inline.New(b.Context(), &whole, clicks.Schema(), nil)
	if err != nil {
		b.Fatal(err)
	}
	learner.Job = *doc.Spec
	return &roundLearner{Learner: learner}
}

// add appends rows, and trains the rounds that are then complete.
func (l *roundLearner) add(b *testing.B, rows arrow.RecordBatch, period int64) {
	l.Worker.Add(rows)
	for {
		size, _ := order.RoundSizeAt(&l.Job, l.trained)
		if l.trained+size > l.Worker.Added() {
			return
		}
		losses, err := l.Worker.Train(b.Context(), size, false)
		if err != nil {
			b.Fatal(err)
		}
		for _, loss := range losses {
			if l.trained%period == 0 {
				l.losses = append(l.losses, 0)
			}
			l.losses[l.trained/period] += float64(loss)
			l.trained++
		}
	}
}
