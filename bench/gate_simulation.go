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
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// GateConfig configures Gate.
type GateConfig struct {
	Gate tidemill.GateSpec // settings of the gate; the zero value uses the defaults
	// Candidates is the maximum number of candidates of each kind per stream; 0 means 1000. Streams that need many rows
	// use fewer.
	Candidates int
	Seed       uint64 // seeds the simulated streams
	// Streams lists the streams to simulate, by name; empty means all.
	Streams []string
}

// GateResult summarizes the gate's decisions on the candidates of one stream.
type GateResult struct {
	Stream string `json:"stream"`
	Rule   string `json:"rule"`
	// FalsePer1000 is the number of false publications per 1,000 candidates that are worse than the champion by exactly
	// the margin.
	FalsePer1000 float64 `json:"false_per_1000"`
	// MedianRows is the median number of rows needed to publish a candidate that is better by a fifth. It is nil if
	// fewer than half of those candidates were published.
	MedianRows *int `json:"median_rows"`
	Candidates int  `json:"candidates"` // number of worse candidates that were tested
	MaxRows    int  `json:"max_rows"`   // maximum number of rows per candidate
}

const (
	gateRule             = "proven"
	gateBetter           = 0.2 // relative amount by which the champion's loss exceeds that of a better candidate
	gateBetterCandidates = 101 // number of better candidates per stream
	gateEffort           = 24_000_000
)

// Gate runs the gate's statistical test on simulated streams whose true losses are known, and returns one result per
// stream. The same config always gives the same results.
func Gate(ctx context.Context, cfg GateConfig) ([]GateResult, error) {
	if cfg.Candidates <= 0 {
		cfg.Candidates = 1000
	}
	cfg.Gate.Margin = cmp.Or(cfg.Gate.Margin, 0.01)
	streams, err := selectLossStreams(cfg.Streams)
	if err != nil {
		return nil, err
	}
	results := make([]GateResult, len(streams))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	// Start the streams in reverse order, so that slow ones start early. The slowest are in the middle of the list, and
	// its last streams are slower than its first.
	for i := range slices.Backward(streams) {
		g.Go(func() error {
			s := &streams[i]
			n := min(cfg.Candidates, max(150, gateEffort/s.rows))
			flaw, published := s.flawStrengthForLossGap(cfg.Gate.Margin), 0
			for c := range n {
				if s.simulateCandidate(ctx, cfg, flaw, c, false) > 0 {
					published++
				}
			}
			flaw = s.flawStrengthForLossGap(gateBetter)
			var rows []int
			better := min(gateBetterCandidates, cfg.Candidates)
			for c := range better {
				if t := s.simulateCandidate(ctx, cfg, flaw, c, true); t > 0 {
					rows = append(rows, t)
				}
			}
			results[i] = GateResult{Stream: s.name, Rule: gateRule, FalsePer1000: 1000 * float64(published) / float64(n), Candidates: n, MaxRows: s.rows}
			slices.Sort(rows)
			if len(rows) > better/2 {
				results[i].MedianRows = &rows[better/2]
			}
			return ctx.Err()
		})
	}
	return results, g.Wait()
}

func selectLossStreams(names []string) ([]simulatedLossStream, error) {
	all := simulatedLossStreams()
	if len(names) == 0 {
		return all, nil
	}
	var known []string
	for _, s := range all {
		known = append(known, s.name)
	}
	var out []simulatedLossStream
	for _, n := range names {
		i := slices.Index(known, n)
		if i < 0 {
			return nil, tidemill.Invalid("unknown stream %q", "use "+strings.Join(known, ", "), n)
		}
		out = append(out, all[i])
	}
	return out, nil
}

// simulateCandidate simulates the gate on one candidate. It returns the number of rows after which the candidate is published, or 0
// if it is not published. The argument good selects the candidate: the stream's good model if true, and its flawed
// model otherwise.
func (s *simulatedLossStream) simulateCandidate(ctx context.Context, cfg GateConfig, flaw float64, number int, good bool) int {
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
