package gatebench

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// This file simulates clicks with slices. In each run, the champion either changes or it does not.

// SliceResult summarizes the runs of one case.
type SliceResult struct {
	Case string `json:"case"`
	Runs int    `json:"runs"`
	Rows int    `json:"rows"` // number of rows after which a run ends
	// Switched is the share of the runs in which the rival took over, or the line was rolled back. Unsliced is the same without gate.slices.
	Switched float64 `json:"switched"`
	Unsliced float64 `json:"unsliced"`
	// MedianRows is the median number of rows until that happened. It is nil unless it did in most runs.
	MedianRows *int `json:"median_rows"`
}

// A sliceCase is a stream in which the true log-odds are the sum of a base, a part that every model knows, and a part that only
// good models know.
type sliceCase struct {
	name   string
	rate   float64   // share of positives
	shares []float64 // each value's share of the rows; the rest have values that never repeat
	rival  bool      // a rival that knows both parts competes with a line that knows one; otherwise the line knows both
	ruined bool      // in the first slice, the rival or the line's later versions have the second part with the wrong sign
	empty  bool      // the first slice has no positives
}

func sliceCases() (all []sliceCase) {
	countries, twenty := []float64{0.08, 0.4, 0.2, 0.15, 0.12, 0.05}, slices.Repeat([]float64{0.05}, 20)
	for _, at := range []struct {
		suffix string
		rate   float64
	}{{"-4%", 0.04}, {"-0.2%", 0.002}} {
		all = append(all,
			sliceCase{name: "rival-ruins-slice" + at.suffix, rate: at.rate, shares: countries, rival: true, ruined: true},
			sliceCase{name: "good-rival" + at.suffix, rate: at.rate, shares: countries, rival: true},
			sliceCase{name: "sound-line-20-slices" + at.suffix, rate: at.rate, shares: twenty},
			sliceCase{name: "line-ruins-slice" + at.suffix, rate: at.rate, shares: countries, ruined: true},
		)
	}
	return append(all,
		sliceCase{name: "rival-ruins-slice-among-ids", rate: 0.04, shares: countries[:1], rival: true, ruined: true},
		sliceCase{name: "good-rival-slice-without-positives", rate: 0.04, shares: countries, rival: true, empty: true},
	)
}

const (
	slicePositives   = 3000 // expected number of positives in a run
	sliceVersions    = 30   // number of versions in a run
	knownSpread      = 0.6  // standard deviation of the part that every model knows
	hiddenSpread     = 0.8  // the same for the other part
	wrongSign        = -0.5 // factor of that part in a ruined slice
	versionSpread    = 0.1  // standard deviation of each version's error in each slice, and of its error in each row
	emptyLogOdds     = -8   // the models' log-odds in a slice without positives, to which a rival adds 1
	soundVersions    = 5    // number of versions before a line is ruined
	rareRate         = 0.01 // a case with fewer positives has long runs, and gets a quarter of them
	rowsPerGateEvent = 500
)

// RunSliceCases runs each case the given number of times, or only the named one. The same arguments always give the same results.
func RunSliceCases(ctx context.Context, spec tidemill.GateSpec, runs int, seed uint64, name string) ([]SliceResult, error) {
	cases := slices.DeleteFunc(sliceCases(), func(c sliceCase) bool { return name != "" && c.name != name })
	results := make([]SliceResult, len(cases))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i, c := range cases {
		g.Go(func() (err error) {
			results[i], err = c.repeat(ctx, spec, runs, seed)
			return err
		})
	}
	return results, g.Wait()
}

func (c *sliceCase) repeat(ctx context.Context, spec tidemill.GateSpec, runs int, seed uint64) (SliceResult, error) {
	if c.rate < rareRate {
		runs = max(1, runs/4)
	}
	r := SliceResult{Case: c.name, Runs: runs, Rows: int(slicePositives / c.rate)}
	var switches [2][]int
	for run := range runs {
		for k, columns := range [][]string{{"country"}, nil} {
			spec.Slices = columns
			at, err := c.run(spec, r.Rows, rand.New(rand.NewPCG(seed, uint64(run))))
			if err != nil || ctx.Err() != nil {
				return r, cmp.Or(err, ctx.Err())
			}
			if at > 0 {
				switches[k] = append(switches[k], at)
			}
		}
	}
	r.Switched, r.Unsliced = float64(len(switches[0]))/float64(runs), float64(len(switches[1]))/float64(runs)
	slices.Sort(switches[0])
	if len(switches[0]) > runs/2 {
		r.MedianRows = &switches[0][runs/2]
	}
	return r, nil
}

// run returns the number of rows after which the rival may take over or the line is rolled back, or 0. A rival joins, and a ruined line
// begins to count, after soundVersions.
func (c *sliceCase) run(spec tidemill.GateSpec, rows int, r *rand.Rand) (int, error) {
	d, perVersion := newGateDriver(spec, tidemill.Delay{}, true), rows/sliceVersions
	sliceErrors := [][]float64{nil} // by version and value
	for row := 0; row < rows && d.err == nil; row++ {
		if row%perVersion == 0 {
			errs := make([]float64, len(c.shares)+1)
			for v := range errs {
				errs[v] = versionSpread * r.NormFloat64()
			}
			sliceErrors = append(sliceErrors, errs)
			d.offerVersion(gate.Offer{Version: int64(len(sliceErrors) - 1), Last: true})
			if c.rival && row == soundVersions*perVersion {
				d.step(gate.Rivals{Names: []string{"rival"}})
			}
		}
		c.bufferRow(d, row, sliceErrors, len(spec.Slices) > 0, r)
		if (row+1)%rowsPerGateEvent != 0 {
			continue
		}
		d.flushRowsToGate()
		if d.Due("rival") || (!c.rival && d.rollbacks > 0) {
			return max(1, row+1-soundVersions*perVersion), d.err
		}
	}
	return 0, d.err
}

// bufferRow draws a row, and buffers its losses.
func (c *sliceCase) bufferRow(d *gateDriver, row int, sliceErrors [][]float64, sliced bool, r *rand.Rand) {
	value := 0
	for u := r.Float64(); value < len(c.shares) && u >= c.shares[value]; value++ {
		u -= c.shares[value]
	}
	base := math.Log(c.rate) - (knownSpread*knownSpread+hiddenSpread*hiddenSpread)/2
	known, hidden := base+knownSpread*r.NormFloat64(), hiddenSpread*r.NormFloat64()
	isEmpty, label := c.empty && value == 0, 0.0
	if r.Float64()*(1+math.Exp(-known-hidden)) < 1 && !isEmpty {
		label = 1
	}
	loss := func(logOdds float64) float64 { return math.Log1p(math.Exp((1 - 2*label) * logOdds)) }
	good, bad := known+hidden, known+hidden
	if c.ruined && value == 0 {
		bad = known + wrongSign*hidden
	}
	line := func(version int64) float64 {
		logOdds := good
		switch {
		case isEmpty:
			logOdds = emptyLogOdds
		case c.rival:
			logOdds = known + hiddenSpread*hiddenSpread/2
		case version > soundVersions:
			logOdds = bad
		}
		return loss(logOdds + sliceErrors[version][value] + versionSpread*r.NormFloat64())
	}
	d.bufferRow(label, loss(math.Log(c.rate/(1-c.rate))), line(d.Newest().Version), line(max(1, d.Anchor().Version)))

	e := &d.rows
	if c.rival {
		if e.Rivals == nil {
			e.Rivals = map[string][]float32{}
		}
		if isEmpty {
			bad = emptyLogOdds + 1
		}
		e.Rivals["rival"] = append(e.Rivals["rival"], float32(loss(bad)))
	}
	if sliced {
		if e.Slices == nil {
			e.Slices = make([][]string, 1)
		}
		if value == len(c.shares) {
			value += row
		}
		e.Slices[0] = append(e.Slices[0], strconv.Itoa(value))
	}
}
