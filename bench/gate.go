package bench

import (
	"cmp"
	"context"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/judge/gate"
)

// GateConfig says how the gate is tried.
type GateConfig struct {
	Gate tidemill.GateSpec // its zero value has the defaults
	// Candidates of each kind and stream at most; fewer where they take many rows. 0: 1000.
	Candidates int
	Seed       uint64 // of the streams
	// Streams names those to use; none: all.
	Streams []string
}

// GateResult is what the gate made of a stream's candidates.
type GateResult struct {
	Stream string `json:"stream"`
	Rule   string `json:"rule"`
	// FalsePer1000 of candidates that are worse than the champion by exactly the margin were published.
	FalsePer1000 float64 `json:"false_per_1000"`
	// MedianRows is after how many rows a candidate is published that is better by a fifth; nil: less than half of them were.
	MedianRows *int `json:"median_rows"`
	Candidates int  `json:"candidates"` // of the first kind
	MaxRows    int  `json:"max_rows"`   // that each gets
}

const (
	gateRule   = "proven"
	gateBetter = 0.2 // the champion's loss is so much higher than that of the better candidates
	gateOther  = 101 // of these, on each stream
	gateEffort = 24_000_000
)

// Gate tries the gate's test on simulated streams whose true losses are known, and returns a result for each. It is the same for the same
// config.
func Gate(ctx context.Context, cfg GateConfig) ([]GateResult, error) {
	if cfg.Candidates <= 0 {
		cfg.Candidates = 1000
	}
	cfg.Gate.Margin = cmp.Or(cfg.Gate.Margin, 0.01)
	streams, err := chosen(cfg.Streams)
	if err != nil {
		return nil, err
	}
	results := make([]GateResult, len(streams))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for i := range slices.Backward(streams) { // the long ones are in the middle, and the last ones take longer than the first
		g.Go(func() error {
			s := &streams[i]
			n := min(cfg.Candidates, max(150, gateEffort/s.rows))
			flaw, published := s.strength(cfg.Gate.Margin), 0
			for c := range n {
				if s.trial(ctx, cfg, flaw, c, false) > 0 {
					published++
				}
			}
			flaw = s.strength(gateBetter)
			var rows []int
			better := min(gateOther, cfg.Candidates)
			for c := range better {
				if t := s.trial(ctx, cfg, flaw, c, true); t > 0 {
					rows = append(rows, t)
				}
			}
			results[i] = GateResult{Stream: s.name, Rule: gateRule, FalsePer1000: 1000 * float64(published) / float64(n), Candidates: n, MaxRows: s.rows}
			if slices.Sort(rows); len(rows) > better/2 {
				results[i].MedianRows = &rows[better/2]
			}
			return ctx.Err()
		})
	}
	return results, g.Wait()
}

func chosen(names []string) ([]gateStream, error) {
	all := gateStreams()
	if len(names) == 0 {
		return all, nil
	}
	var known []string
	for _, s := range all {
		known = append(known, s.name)
	}
	var out []gateStream
	for _, n := range names {
		i := slices.Index(known, n)
		if i < 0 {
			return nil, tidemill.Invalid("unknown stream %q", "use "+strings.Join(known, ", "), n)
		}
		out = append(out, all[i])
	}
	return out, nil
}

// trial returns after how many rows a candidate is published, 0 if it is not. It is the good model, or else the bad one.
func (s *gateStream) trial(ctx context.Context, cfg GateConfig, flaw float64, number int, good bool) int {
	if ctx.Err() != nil {
		return 0
	}
	next := s.make(rand.New(rand.NewPCG(uint64(number), cfg.Seed)), flaw, false)
	t := gate.NewTrial(cfg.Gate)
	for n := 1; n <= s.rows; n++ {
		candidate, champion, event := next()
		if !good {
			candidate, champion = champion, candidate
		}
		switch t.Add(candidate, champion, event) {
		case tidemill.Published:
			return n
		case tidemill.Rejected:
			return 0
		}
	}
	return 0
}
