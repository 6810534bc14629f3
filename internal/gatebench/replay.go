package gatebench

import (
	"context"
	"math"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
)

// Case is the result of one replay.
type Case struct {
	Stream string `json:"stream"`
	Every  int    `json:"every"` // number of rows between two versions
	Lag    int    `json:"lag"`   // number of rows that arrive between a version's last training row and the moment it can serve
	// Served is the loss of the served predictions divided by the baseline's loss. Ungated is the same ratio if the
	// newest version always serves.
	Served  float64 `json:"served"`
	Ungated float64 `json:"ungated"`
	// WorstNats is the largest excess of the served loss over the baseline's loss in any stretch of rows, in nats.
	WorstNats float64 `json:"worst_nats"`
}

// Paces is the number of combinations of version interval and serving delay with which each stream is replayed.
const Paces = 8

// paces lists the values of Case.Every and Case.Lag for each case of a stream.
var paces = [Paces][2]int{{50, 10}, {50, 1000}, {200, 10}, {200, 1000}, {1000, 10}, {1000, 5000}, {5000, 10}, {5000, 5000}}

// Replay trains a linear model on each of ten streams, and replays its versions through the gate with eight
// combinations of version interval and serving delay. The argument ratings names the MovieLens file ml-100k-events.csv,
// which adds an eleventh stream; it may be empty.
func Replay(ctx context.Context, spec tidemill.GateSpec, ratings string) ([]Case, error) {
	streams, err := replayStreams(ratings)
	if err != nil {
		return nil, err
	}
	cases := make([]Case, len(streams)*len(paces))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i, s := range streams {
		g.Go(func() error {
			opt := s.bestOptimizer()
			for k, pace := range paces {
				if err := ctx.Err(); err != nil {
					return err
				}
				c, err := train(s, opt, pace[0]).replay(spec, pace[1])
				if err != nil {
					return err
				}
				cases[i*len(paces)+k] = c
			}
			return nil
		})
	}
	return cases, g.Wait()
}

// Summary returns the geometric means of Served and Ungated, and the largest WorstNats.
func Summary(cases []Case) (served, ungated, worst float64) {
	for _, c := range cases {
		served, ungated, worst = served+math.Log(c.Served), ungated+math.Log(c.Ungated), max(worst, c.WorstNats)
	}
	n := float64(len(cases))
	return math.Exp(served / n), math.Exp(ungated / n), worst
}

// optimizer selects a learning rate and either SGD, which tracks fast change, or Adagrad, which converges.
type optimizer struct {
	adagrad bool
	rate    float64
}

// bestOptimizer returns the optimizer whose versions have the lowest loss on the stream. If s.fast is set, it instead
// returns the optimizer with the lowest progressive validation loss, whose versions go stale quickly.
func (s *stream) bestOptimizer() (best optimizer) {
	least := math.Inf(1)
	for _, o := range []optimizer{{true, 0.02}, {true, 0.05}, {true, 0.1}, {true, 0.2}, {true, 0.5}, {false, 0.002}, {false, 0.01}, {false, 0.03}, {false, 0.1}, {false, 0.3}, {false, 0.8}} {
		t := train(s, o, 200)
		loss := t.progressive
		if !s.fast {
			loss = t.ungated(100)
		}
		if loss < least {
			best, least = o, loss
		}
	}
	return best
}

// training is one pass of a linear model over a stream.
type training struct {
	*stream
	every       int
	mean, scale float64     // mean and standard deviation that standardize a regression's labels
	versions    [][]float32 // weights of each version, taken at intervals of t.every rows; version n is at index n-1
	baseline    []float64   // the baseline's prediction for each row
	progressive float64     // total loss of all rows, each predicted before the model was trained on it
}

func train(s *stream, opt optimizer, every int) *training {
	t := &training{stream: s, every: every, scale: 1}
	sum, rows := 0.5, 1.0 // running label sum and row count for the baseline's prediction
	if s.regression {
		first, variance := s.labels[:100], 0.0
		for _, y := range first {
			t.mean += y / 100
		}
		for _, y := range first {
			variance += (y - t.mean) * (y - t.mean) / 100
		}
		t.scale, sum, rows = math.Sqrt(variance)+1e-6, 0, 0
	}
	weights, squares := make([]float32, len(s.ids)), make([]float32, len(s.ids))
	for i, y := range s.labels {
		t.baseline = append(t.baseline, sum/max(1, rows))
		sum, rows = sum+y, rows+1
		p := t.predict(weights, i)
		t.progressive += t.lossOf(p, y)
		gradient := max(-5, min(5, (y-p)/t.scale))
		for _, in := range s.row(i) {
			d := gradient * float64(in.value)
			if opt.adagrad {
				squares[in.id] += float32(d * d)
				d /= math.Sqrt(float64(squares[in.id]) + 1e-6)
			}
			weights[in.id] += float32(opt.rate * d)
		}
		if (i+1)%every == 0 {
			t.versions = append(t.versions, slices.Clone(weights))
		}
	}
	return t
}

func (t *training) predict(weights []float32, row int) float64 {
	var sum float32
	for _, in := range t.row(row) {
		sum += weights[in.id] * in.value
	}
	if t.regression {
		return t.mean + t.scale*float64(sum)
	}
	return 1 / (1 + math.Exp(-max(-12, min(12, float64(sum)))))
}

func (t *training) lossOf(p, y float64) float64 {
	switch {
	case t.regression:
		return (p - y) * (p - y) / 2
	case y > 0.5:
		return -math.Log(p)
	}
	return -math.Log1p(-p)
}

// loss returns the loss of a version on a row. Version 0 is the baseline.
func (t *training) loss(version int64, row int) float64 {
	if version == 0 {
		return t.lossOf(t.baseline[row], t.labels[row])
	}
	return t.lossOf(t.predict(t.versions[version-1], row), t.labels[row])
}

// ready returns the newest version that can serve a row, or 0.
func (t *training) ready(row, lag int) int64 { return int64(max(0, row-lag) / t.every) }

// ungated returns the sum of the losses if the newest version always serves.
func (t *training) ungated(lag int) (sum float64) {
	for row := range t.labels {
		sum += t.loss(t.ready(row, lag), row)
	}
	return sum
}

// worse returns a version's excess loss over the gate's newest version, row by row, as the judge computes it. It uses
// up to 5,000 rows from the end of the range [first, next).
func (t *training) worse(d *driver, version int64, first, next int) (out []float64) {
	from := next
	for events := 0; from > first && next-from < 5000 && (next-from < 500 || events < 20); {
		if from--; t.regression && t.labels[from] != 0 || !t.regression && t.loss(0, from) > math.Ln2 {
			events++
		}
	}
	for row := from; row < next; row++ {
		out = append(out, d.Unit(1)*(t.loss(version, row)-t.loss(d.Newest().Version, row)))
	}
	return out
}

// replay answers each row with the gate's champion, and then gives the gate the row's label.
func (t *training) replay(spec tidemill.GateSpec, lag int) (Case, error) {
	d := newDriver(spec, !t.regression)
	var (
		served, baseline float64
		harm             excess
		offered          int64
	)
	first := t.every + lag // first row on which versions may be compared
	for row := 0; row < len(t.labels) && d.err == nil; row++ {
		if v := t.ready(row, lag); v > offered {
			d.offer(v, t.worse(d, v, first, row))
			offered = v
		}
		own, constant := t.loss(d.Champion().Version, row), t.loss(0, row)
		served, baseline = served+own, baseline+constant
		if harm.add(d.Unit(1) * (own - constant)); offered == 0 {
			continue
		}
		d.add(t.labels[row], constant, t.loss(d.Newest().Version, row), t.loss(d.Anchor().Version, row))
		if d.flush(); d.Watch() != "" { // the gate has found that the labels are stuck at one value
			first = row + 1
		}
	}
	return Case{Stream: t.name, Every: t.every, Lag: lag, Served: served / baseline, Ungated: t.ungated(lag) / baseline, WorstNats: harm.most}, d.err
}
