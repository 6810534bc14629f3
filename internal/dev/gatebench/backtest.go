package gatebench

import (
	"context"
	"math"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// BacktestResult is the result of one replay.
type BacktestResult struct {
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

// paces lists the values of BacktestResult.Every and BacktestResult.Lag for each case of a stream.
var paces = [Paces][2]int{{50, 10}, {50, 1000}, {200, 10}, {200, 1000}, {1000, 10}, {1000, 5000}, {5000, 10}, {5000, 5000}}

// RunBacktests trains a linear model on each of ten streams, and replays its versions through the gate with eight
// combinations of version interval and serving delay. The argument ratings names the MovieLens file ml-100k-events.csv,
// which adds an eleventh stream; it may be empty. If a name is given, only that stream is replayed.
func RunBacktests(ctx context.Context, spec tidemill.GateSpec, ratings, name string) ([]BacktestResult, error) {
	streams, err := backtestStreams(ratings)
	if err != nil {
		return nil, err
	}
	streams = slices.DeleteFunc(streams, func(s *sparseInputStream) bool { return name != "" && s.name != name })
	cases := make([]BacktestResult, len(streams)*len(paces))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i, s := range streams {
		g.Go(func() error {
			opt := s.bestOptimizer()
			for k, pace := range paces {
				if err := ctx.Err(); err != nil {
					return err
				}
				c, err := trainLinearModel(s, opt, pace[0]).backtest(spec, pace[1])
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

// SummarizeBacktests returns the geometric means of Served and Ungated, and the largest WorstNats.
func SummarizeBacktests(cases []BacktestResult) (served, ungated, worst float64) {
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
func (s *sparseInputStream) bestOptimizer() (best optimizer) {
	least := math.Inf(1)
	for _, o := range []optimizer{{true, 0.02}, {true, 0.05}, {true, 0.1}, {true, 0.2}, {true, 0.5}, {false, 0.002}, {false, 0.01}, {false, 0.03}, {false, 0.1}, {false, 0.3}, {false, 0.8}} {
		t := trainLinearModel(s, o, 200)
		loss := t.progressive
		if !s.fast {
			loss = t.ungatedLoss(100)
		}
		if loss < least {
			best, least = o, loss
		}
	}
	return best
}

// newestReadyVersion returns the newest version that can serve a row, or 0.
func (t *linearTrainingPass) newestReadyVersion(row, lag int) int64 {
	return int64(max(0, row-lag) / t.every)
}

// ungatedLoss returns the sum of the losses if the newest version always serves.
func (t *linearTrainingPass) ungatedLoss(lag int) (sum float64) {
	for row := range t.labels {
		sum += t.versionLoss(t.newestReadyVersion(row, lag), row)
	}
	return sum
}

// backtest answers each row with the gate's champion, and then gives the gate the row's label.
func (t *linearTrainingPass) backtest(spec tidemill.GateSpec, lag int) (BacktestResult, error) {
	d := newGateDriver(spec, tidemill.Delay{}, !t.regression)
	var (
		served, baseline float64
		harm             maxSubarraySum
		offered          int64
	)
	first := t.every + lag // first row on which versions may be compared
	for row := 0; row < len(t.labels) && d.err == nil; row++ {
		if v := t.newestReadyVersion(row, lag); v > offered {
			e := gate.Offer{Version: v, Last: true}
			t.fillLossesVersusNewest(d, &e, first, row)
			d.offerVersion(e)
			offered = v
		}
		own, constant := t.versionLoss(d.Champion().Version, row), t.versionLoss(0, row)
		served, baseline = served+own, baseline+constant
		harm.add(d.Unit(1) * (own - constant))
		if offered == 0 {
			continue
		}
		t.bufferRow(d, row, t.versionLoss(d.Newest().Version, row))
		d.flushRowsToGate()
		if d.Stuck() {
			first = row + 1
		}
	}
	return BacktestResult{Stream: t.name, Every: t.every, Lag: lag, Served: served / baseline, Ungated: t.ungatedLoss(lag) / baseline, WorstNats: harm.most}, d.err
}
