package bench

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
)

// # Method
//
// Measuring each publishing interval in real time would take hours. bench freshness therefore compresses the stream: a fixed number of rows
// stands for one second (--stream-rate).
//
// One job trains on the stream and keeps a snapshot once per shortest interval. Each row after the first fifth is scored by the snapshot
// that would have served it, given the interval, the label delay and the measured publishing delay. All intervals share the same training,
// so only freshness differs.
//
// The training process is really killed several times, and its recovery time is measured. The results apply that delay once per minute of
// stream time.

// FreshnessConfig configures Freshness. Dir is required.
type FreshnessConfig struct {
	Dir    string
	Binary string // path of the tidemill program to run and kill; if empty, the table has no rows with kills
	Seed   uint64
	// Drift and Period are as in workload.Clicks: the share of the effects that drifts, and the number of rows in one
	// full cycle. The defaults are 0.9 and 1,000,000.
	Drift  float64
	Period int64
	// Lasts is the duration of the real-time phase that measures delays; default 20 s. Rate is the number of rows
	// appended per second in that phase; default 5,000.
	Lasts time.Duration
	Rate  int
	// Partitions is the number of partitions of the topic on which delays are measured; default 1.
	Partitions int
	// Rows is the length of the stream used for the table; default 1,200,000. Its first fifth is warm-up and is not
	// scored. StreamRate is the number of rows per second of stream time; default 1,000. Stream time is simulated, and
	// training runs at full speed.
	Rows       int64
	StreamRate int64
	// Intervals are the times between versions. They must ascend and be multiples of the first; default 1 s, 10 s, 1
	// min and 10 min. The table always includes a variant that never updates.
	Intervals []time.Duration
	// LabelDelays are the delays from an event until its label arrives; default 0 and 1 min.
	LabelDelays []time.Duration
	// Kills is the number of times that the training process is killed; default 4. The table assumes one kill every
	// KillEvery of stream time, by default 1 min, which stalls training for the median measured time.
	Kills     int
	KillEvery time.Duration
	Events    func(Event)
}

// FreshnessRow is a row of the freshness table. It holds the quality of the predictions after the warm-up. Each
// prediction comes from the version that would have been serving at that time.
type FreshnessRow struct {
	Interval   time.Duration // time between versions; 0 means that the model is never updated
	LabelDelay time.Duration
	Kills      bool
	AUC        float64
	LogLoss    float64
	Versions   int     // number of versions that served
	Age        float64 // mean age of the serving version's newest training row, in seconds of stream time
}

func (f *FreshnessRow) publishPolicyName() string {
	every := "never"
	if f.Interval > 0 {
		every = f.Interval.String()
	}
	kills := "none"
	if f.Kills {
		kills = "some"
	}
	return fmt.Sprintf("every=%s/label-delay=%v/kills=%s", every, f.LabelDelay, kills)
}

// Freshness measures the delay until an event is reflected in the serving model. It also measures the benefit of a
// short delay: the quality of predictions on a drifting stream, for several publishing intervals.
func Freshness(ctx context.Context, cfg FreshnessConfig) (*report.Report, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	r := report.New("freshness", fmt.Sprintf("Delay from an event until the serving model reflects it, and prediction quality by publishing interval on drifting clicks (%.0f %% of the effects drift, with a period of %d s of stream time).",
		100*cfg.Drift, cfg.Period/cfg.StreamRate))
	delay, err := cfg.measureAppendToServeDelay(ctx, r)
	if err != nil {
		return nil, fmt.Errorf("freshness: %w", err)
	}
	cfg.logf(r, "an event is served after %.2f s", delay)
	table, err := cfg.computeFreshnessRows(ctx, r, delay)
	if err != nil {
		return nil, fmt.Errorf("freshness: %w", err)
	}
	for _, row := range table {
		r.Add(row.publishPolicyName(), cfg.Rows-cfg.warmUpRows(), map[string]float64{"AUC": row.AUC, "logloss": row.LogLoss, "versions": float64(row.Versions), "age-s": row.Age})
	}
	rest := cfg.Rows - cfg.warmUpRows()
	r.Add("best-possible", rest, map[string]float64{"AUC": cfg.clickWorkload().BestAUC(cfg.warmUpRows(), int(rest))})
	r.Plots = append(r.Plots, cfg.plot(table))
	r.Note(fmt.Sprintf("The table uses simulated time: %d rows stand for one second. Versions are real snapshots of one job. The version that answers a row is computed from the interval, the label delay and the measured delay of %.2f s from a cut to serving. The rows of the first %d s are warm-up and are not scored; \"never\" keeps the version from the end of the warm-up.",
		cfg.StreamRate, delay, cfg.warmUpRows()/cfg.StreamRate))
	return r.Done(), nil
}

func (cfg *FreshnessConfig) applyDefaults() error {
	setDefault(&cfg.Drift, 0.9)
	setDefault(&cfg.Period, 1_000_000)
	setDefault(&cfg.Lasts, 20*time.Second)
	setDefault(&cfg.Rate, 5000)
	setDefault(&cfg.Partitions, 1)
	setDefault(&cfg.Rows, 1_200_000)
	setDefault(&cfg.StreamRate, 1000)
	setDefault(&cfg.Kills, 4)
	setDefault(&cfg.KillEvery, time.Minute)
	if len(cfg.Intervals) == 0 {
		cfg.Intervals = []time.Duration{time.Second, 10 * time.Second, time.Minute, 10 * time.Minute}
	}
	if len(cfg.LabelDelays) == 0 {
		cfg.LabelDelays = []time.Duration{0, time.Minute}
	}
	switch {
	case cfg.Partitions < 1:
		return tidemill.Invalid("%d partitions", "give at least 1", cfg.Partitions)
	case cfg.Drift < 0 || cfg.Drift > 1 || cfg.Period < 1:
		return tidemill.Invalid("a drift of %v in %d rows", "give 0 to 1, and at least a row", cfg.Drift, cfg.Period)
	case cfg.Rows < 5000 || cfg.StreamRate < 1 || cfg.Rate < 1 || cfg.Lasts < 0 || cfg.Kills < 0 || cfg.KillEvery <= 0:
		return tidemill.Invalid("%d rows at %d a second", "give at least 5000 and 1", cfg.Rows, cfg.StreamRate)
	}
	base := cfg.Intervals[0]
	for i, v := range cfg.Intervals {
		if v <= 0 || v%base != 0 || i > 0 && v <= cfg.Intervals[i-1] {
			return tidemill.Invalid("the intervals %v", "give them ascending, each a multiple of the first", cfg.Intervals)
		}
	}
	for _, d := range cfg.LabelDelays {
		if d < 0 {
			return tidemill.Invalid("the label delay is negative: labels would arrive %v before their events", "give 0 or more", -d)
		}
	}
	if cfg.rowsPerShortestInterval() < 1 {
		return tidemill.Invalid("an interval of %v at %d rows per second contains no row", "give more rows per second", base, cfg.StreamRate)
	}
	return nil
}

// rowsPerShortestInterval returns the number of rows that arrive in the shortest interval between versions.
func (cfg *FreshnessConfig) rowsPerShortestInterval() int64 {
	return int64(cfg.Intervals[0].Seconds() * float64(cfg.StreamRate))
}

// warmUpRows returns the number of initial rows that are trained but not scored.
func (cfg *FreshnessConfig) warmUpRows() int64 { return cfg.Rows / 5 }

func (cfg *FreshnessConfig) clickWorkload() *workload.Clicks {
	return &workload.Clicks{Seed: cfg.Seed, Drift: cfg.Drift, Period: cfg.Period}
}

func (cfg *FreshnessConfig) logf(r *report.Report, format string, args ...any) {
	if cfg.Events != nil {
		cfg.Events(Event{time.Since(r.Began), fmt.Sprintf("freshness: "+format, args...)})
	}
}

// measureAppendToServeDelay trains and serves a stream in real time, and measures the delay from the append of an event until the serving
// model reflects it. It reports the delay for every event, and for the newest event in each update of the serving
// model. It returns the median delay of those newest events, in seconds.
func (cfg *FreshnessConfig) measureAppendToServeDelay(ctx context.Context, r *report.Report) (float64, error) {
	dir, err := os.MkdirTemp(cfg.Dir, "freshness-")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	clicks := cfg.clickWorkload()
	type stamp struct {
		next int64 // all rows below this offset had been appended by the stamp's time
		at   time.Time
	}
	var stamps []stamp
	var live []servingStartEvent
	const before = 20_000
	err = withAllRolesNode(ctx, dir, clicks, cfg.Partitions, ClicksJobConfig{}, func(s *tidemill.Spec) {
		s.Gate.Mode = tidemill.GateOn
	}, func(ctx context.Context, s *allRolesNode) error {
		if err := s.fill(ctx, clicks, 0, before, appendRows); err != nil {
			return err
		}
		const every = 20 * time.Millisecond
		begin, tick := time.Now(), time.NewTicker(every)
		defer tick.Stop()
		var first time.Time // when the first version began to serve; earlier appends are not measured
		for next := int64(before); first.IsZero() && time.Since(begin) < firstServeTimeout || !first.IsZero() && time.Since(first) < cfg.Lasts; {
			if live, _ := s.recordedEventsAndDecisions(); first.IsZero() && len(live) > 0 {
				first, stamps = time.Now(), stamps[:0]
			}
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-tick.C:
			}
			due := before + int64(time.Since(begin).Seconds()*float64(cfg.Rate))
			if due > next {
				if err := s.fill(ctx, clicks, next, due, int(due-next)); err != nil {
					return err
				}
				stamps = append(stamps, stamp{due, time.Now()})
				next = due
			}
		}
		if first.IsZero() {
			return fmt.Errorf("no version served within %v: %w", firstServeTimeout, tidemill.ErrUnavailable)
		}
		wait, cancel := context.WithTimeout(ctx, lastServeTimeout)
		defer cancel()
		_ = s.awaitModelReflectsOffset(wait, stamps[len(stamps)-1].next) // rows that are still not served get the timeout as their delay
		live, _ = s.recordedEventsAndDecisions()
		return ctx.Err()
	})
	if err != nil {
		return 0, err
	}
	var all, newest []float64
	next, i, unserved := stamps[0].next, 0, 0
	for _, st := range stamps {
		for i < len(live) && live[i].cut.Rows() < st.next {
			i++
		}
		took := lastServeTimeout.Seconds()
		if i < len(live) {
			took = live[i].at.Sub(st.at).Seconds()
		} else {
			unserved += int(st.next - next)
		}
		for ; next < st.next; next++ {
			all = append(all, took)
		}
	}
	for _, e := range live {
		k, _ := slices.BinarySearchFunc(stamps, e.cut.Rows(), func(s stamp, n int64) int { return int(min(1, max(-1, s.next-n))) })
		if e.cut.Rows() > stamps[0].next && k < len(stamps) {
			newest = append(newest, e.at.Sub(stamps[k].at).Seconds())
		}
	}
	r.Add("delay=every-event", int64(len(all)), delayPercentiles(all))
	r.Add("delay=newest-event", int64(len(newest)), delayPercentiles(newest))
	r.Note(fmt.Sprintf("Delays run from the append of an event until the serving model reflects it, at %d rows per second into %d partitions. every-event covers all events; %d of them were not served within %v of the last append. newest-event covers the newest event in each of %d updates of the serving model.",
		cfg.Rate, cfg.Partitions, unserved, lastServeTimeout, len(newest)))
	if len(newest) == 0 {
		r.Note("The serving model was not updated while delays were measured; the table assumes a delay of 1 s.")
		return 1, nil
	}
	return report.Median(newest), nil
}

const (
	firstServeTimeout = time.Minute      // longest wait for the first version to serve
	lastServeTimeout  = 10 * time.Second // longest wait for the last events to be served
)

// delayPercentiles returns the median, 90th and 99th percentiles and maximum of delays given in seconds.
func delayPercentiles(v []float64) map[string]float64 {
	return map[string]float64{"p50-s": report.Median(v), "p90-s": report.Quantile(v, 0.9), "p99-s": report.Quantile(v, 0.99), "max-s": report.Quantile(v, 1)}
}

func (cfg *FreshnessConfig) plot(table []FreshnessRow) report.Plot {
	p := report.Plot{Title: "AUC of served predictions, by publishing interval", YLabel: "AUC"}
	for _, v := range cfg.Intervals {
		p.Categories = append(p.Categories, v.String())
	}
	p.Categories = append(p.Categories, "never")
	at := map[string]int{}
	for _, row := range table {
		name := fmt.Sprintf("labels after %v", row.LabelDelay)
		if row.Kills {
			name += ", kills"
		}
		if _, ok := at[name]; !ok {
			at[name] = len(p.Series)
			p.Series = append(p.Series, report.Series{Name: name})
		}
		s := &p.Series[at[name]]
		s.Y = append(s.Y, row.AUC)
	}
	return p
}
