package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// Values of PartitionsConfig.Layouts and PartitionsConfig.Arrivals.
const (
	layoutTurn     = "turn"
	layoutZipf     = "zipf"
	arrivalBacklog = "backlog"
	arrivalLive    = "live"
)

const (
	// zipfKeys is the number of distinct keys in the layout zipf. The most frequent one has 9 % of the rows.
	zipfKeys = 2000
	// liveHead is the number of rows that a topic holds when its live jobs are submitted.
	liveHead = 100
)

// PartitionsConfig configures Partitions. Dir is required.
type PartitionsConfig struct {
	Dir        string
	Seed       uint64   // seeds the Zipf keys
	Models     []string // architectures among auto, logistic, linear and deepfm; default all
	Partitions []int    // numbers of partitions to compare with one; default 4, 16, 64 and 256
	// Layouts lists the ways to distribute rows over partitions: "turn" is round-robin without a time column, and
	// "zipf" is by a skewed key with a time column; default both.
	Layouts []string
	// Arrivals lists when the rows are produced: "backlog" is before the jobs start, and "live" is while they run;
	// default both.
	Arrivals []string
	Rows     int // number of rows to train on, from the start of Elec2; default 20,000
	Rate     int // rows per second of live topics; default 1,000
	// Round is the number of rows in every round, so that all lanes share the rounds from the first row on.
	// With 0 the jobs have default settings.
	Round  int
	Events func(Event)
}

// PartitionsResult is the progressive loss of one job, compared with that of the same job on one partition.
type PartitionsResult struct {
	Arrival    string  `json:"arrival"`
	Layout     string  `json:"layout"`
	Model      string  `json:"model"`
	Partitions int     `json:"partitions"`
	Rows       int64   `json:"rows"`
	Loss       float64 `json:"loss"`
	OneLoss    float64 `json:"loss_one_partition"`
	Ratio      float64 `json:"ratio"`       // Loss divided by OneLoss
	SameDigest bool    `json:"same_digest"` // true if the two models are bit-identical
	// Rate is the number of rows per second that the producer of a live topic reached. On a busy machine it is below PartitionsConfig.Rate.
	Rate float64 `json:"rows_per_second,omitempty"`
}

// Partitions trains the same jobs on the same rows of the Elec2 data set, once in one partition and once in many. The
// results are sorted by arrival, layout, model and number of partitions, each in the order in which cfg lists them.
func Partitions(ctx context.Context, cfg PartitionsConfig) ([]PartitionsResult, error) {
	if err := cfg.applyDefaults(); err != nil {
		return nil, err
	}
	var out []PartitionsResult
	began := time.Now()
	for _, arrival := range cfg.Arrivals {
		for _, layout := range cfg.Layouts {
			lines, err := cfg.generateCSVLines(layout)
			if err != nil {
				return nil, err
			}
			var runs []*partitionsRun // the first run has one partition
			for _, n := range append([]int{1}, cfg.Partitions...) {
				run := &partitionsRun{cfg: &cfg, live: arrival == arrivalLive, keyed: layout == layoutZipf, partitions: n, lines: lines}
				name := fmt.Sprintf("partitions %d, %s, %s", n, layout, arrival)
				if err := run.run(ctx); err != nil {
					return nil, fmt.Errorf("%s: %w", name, err)
				}
				runs = append(runs, run)
				if cfg.Events != nil {
					cfg.Events(Event{time.Since(began), name + ": trained"})
				}
			}
			for m, model := range cfg.Models {
				for i, n := range cfg.Partitions {
					one, many := &runs[0].ended[m], &runs[i+1].ended[m]
					out = append(out, PartitionsResult{
						Arrival: arrival, Layout: layout, Model: model, Partitions: n, Rows: many.Examples, Rate: runs[i+1].rate,
						Loss: many.Progress.Loss, OneLoss: one.Progress.Loss, Ratio: many.Progress.Loss / one.Progress.Loss, SameDigest: many.Digest == one.Digest,
					})
				}
			}
		}
	}
	return out, nil
}

// partitionsReport runs Partitions and returns its results as a report for the suite.
func partitionsReport(ctx context.Context, cfg PartitionsConfig) (*report.Report, error) {
	r := report.New("partitions", "The progressive loss on Elec2 in many partitions, divided by that in one partition.")
	all, err := Partitions(ctx, cfg)
	if err != nil {
		return nil, err
	}
	for _, x := range all {
		r.Add(fmt.Sprintf("arrival=%s/layout=%s/model=%s/partitions=%d", x.Arrival, x.Layout, x.Model, x.Partitions), x.Rows,
			map[string]float64{"loss": x.Loss, "of-one-partition": x.Ratio})
	}
	return r.Done(), nil
}

// applyDefaults fills in the defaults and checks the result.
func (cfg *PartitionsConfig) applyDefaults() error {
	setDefault(&cfg.Rows, 20_000)
	setDefault(&cfg.Rate, 1000)
	setDefaultIfEmpty(&cfg.Partitions, 4, 16, 64, 256)
	for _, list := range []struct {
		what   string
		chosen *[]string
		known  []string
	}{
		{"model", &cfg.Models, []string{tidemill.Auto, tidemill.Logistic, tidemill.Linear, tidemill.DeepFM}},
		{"layout", &cfg.Layouts, []string{layoutTurn, layoutZipf}},
		{"arrival", &cfg.Arrivals, []string{arrivalBacklog, arrivalLive}},
	} {
		setDefaultIfEmpty(list.chosen, list.known...)
		for i, v := range *list.chosen {
			if !slices.Contains(list.known, v) || slices.Index(*list.chosen, v) < i {
				return tidemill.Invalid("the %s %q is unknown or named twice", "use "+strings.Join(list.known, ", "), list.what, v)
			}
		}
	}
	if cfg.Rows <= liveHead || cfg.Rate < 1 || !allPositive(cfg.Partitions) {
		return tidemill.Invalid("%d rows at %d rows/s in %v partitions", fmt.Sprintf("give more than %d rows, and other numbers above 0", liveHead), cfg.Rows, cfg.Rate, cfg.Partitions)
	}
	return nil
}

// generateCSVLines returns the header and the rows as lines of CSV. The layout zipf adds each row's time, and a key that is independent of the label.
func (cfg *PartitionsConfig) generateCSVLines(layout string) ([][]byte, error) {
	data, err := readCompressedExample("power/elec2.csv.gz")
	if err != nil {
		return nil, err
	}
	lines := slices.Collect(bytes.Lines(data))
	if cfg.Rows >= len(lines) {
		return nil, tidemill.Invalid("%d rows, and Elec2 has %d", "give fewer", cfg.Rows, len(lines)-1)
	}
	lines = lines[:1+cfg.Rows]
	if layout != layoutZipf {
		return lines, nil
	}
	first := time.Date(1996, time.May, 7, 0, 0, 0, 0, time.UTC)
	r, keys := rand.New(rand.NewPCG(cfg.Seed, 1)), zipf{zipfKeys, 1}
	lines[0] = append([]byte("ts,key,"), lines[0]...)
	for i, line := range lines[1:] {
		lines[1+i] = fmt.Appendf(nil, "%s,k%d,%s", first.Add(time.Duration(i)*30*time.Minute).Format(time.RFC3339), keys.drawRank(r), line)
	}
	return lines, nil
}

// partitionsRun trains all models at the same time on one topic, in a node of its own.
type partitionsRun struct {
	cfg         *PartitionsConfig
	live, keyed bool
	partitions  int
	lines       [][]byte

	ended []jobs.Status // the final status of each model's job
	rate  float64       // rows per second that were produced while the jobs ran
}

// run trains the jobs. It records each job's final status in r.ended, and the producer's rows per second in r.rate.
func (r *partitionsRun) run(ctx context.Context) error {
	dir, err := os.MkdirTemp(r.cfg.Dir, "partitions-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return launch.WithRunningNode(ctx, node.Config{DataDir: dir, Roles: []string{node.RoleStream, node.RoleTrainer, node.RolePS, node.RoleWorker}}, func(ctx context.Context, n *launch.InProcessNode) error {
		svc, err := n.Leader(ctx)
		if err != nil {
			return err
		}
		before := r.cfg.Rows
		if r.live {
			before = liveHead
		}
		if err := r.produce(ctx, n, before, 0); err != nil {
			return err
		}
		for _, model := range r.cfg.Models {
			doc, err := spec.Parse([]byte(r.jobYAML(model)), "job")
			if err != nil {
				return err
			}
			if _, err := svc.SubmitSpec(ctx, doc); err != nil {
				return err
			}
		}
		if r.live {
			took, err := measureWallAndCPUTime(func() error { return r.produce(ctx, n, r.cfg.Rows, r.cfg.Rate) })
			if err != nil {
				return err
			}
			r.rate = float64(r.cfg.Rows-before) / took.seconds
		}
		for _, model := range r.cfg.Models {
			st, err := r.finish(ctx, n, model)
			if err != nil {
				return fmt.Errorf("job %s: %w", model, err)
			}
			r.ended = append(r.ended, st)
		}
		return nil
	})
}

// produce appends rows until the topic holds the given number.
func (r *partitionsRun) produce(ctx context.Context, n *launch.InProcessNode, rows, rate int) error {
	cfg := produce.Config{
		Topic: "elec2", Partitions: r.partitions, ID: "elec2", Rate: float64(rate),
		Stdin: bytes.NewReader(bytes.Join(r.lines[:1+rows], nil)), Read: file.Options{Format: file.CSV},
	}
	if r.keyed {
		cfg.KeyColumn = "key"
	}
	_, err := produce.Run(ctx, n.Stream(), cfg)
	return err
}

// jobYAML returns the YAML of a model's job. The linear model predicts the demand; the others predict whether the price rises.
// The gate is off, because it has no effect on the progressive loss.
func (r *partitionsRun) jobYAML(model string) string {
	label, features := "{column: class, type: binary, positive: 1}", "{column: nswdemand}, "
	if model == tidemill.Linear {
		label, features = "{column: nswdemand, type: regression}", ""
	}
	features += "{column: period}, {column: nswprice}, {column: vicprice}, {column: vicdemand}, {column: transfer}, " +
		"{name: price, column: nswprice, bucketize: {geometric: [0.01, 0.3, 19]}}, {name: hour, column: period, bucketize: {uniform: [0, 1, 48]}}"
	rounds := ClicksJobConfig{Round: r.cfg.Round}
	text := fmt.Sprintf(`model: %s
stream: {topic: elec2, from: earliest}
label: %s
features: [%s]
architecture: {kind: %[1]s}
train: {until_end: %[4]t%[5]s}
gate: {mode: off}
`, model, label, features, !r.live, rounds.lanesRoundAndPSYAML())
	if r.keyed {
		text += "time: {column: ts}\n"
	}
	return text
}

// finish waits until a job has trained all rows, ends it if it is live, and returns its final status.
func (r *partitionsRun) finish(ctx context.Context, n *launch.InProcessNode, job string) (jobs.Status, error) {
	for rows, endless := int64(r.cfg.Rows), r.live; ; {
		svc, err := n.Leader(ctx)
		if err != nil {
			return jobs.Status{}, err
		}
		st, err := svc.Status(ctx, job)
		switch {
		case errors.Is(err, tidemill.ErrNotReady): // on a busy machine the trainer can lose its lease and take it again
		case err != nil:
			return st, err
		case st.State == tidemill.JobFinished && st.Examples == rows && st.Progress.Examples == rows:
			return st, nil
		case st.State == tidemill.JobFinished, st.State == tidemill.JobFailed:
			return st, fmt.Errorf("it is %s (%s) after %d of %d rows: %w", st.State, st.Reason, st.Examples, rows, tidemill.ErrCorrupt)
		case endless && st.Examples == rows:
			if _, err := svc.End(ctx, job, "", false); err != nil {
				return st, err
			}
			endless = false
		}
		if !retry.Sleep(ctx, 100*time.Millisecond) {
			return st, ctx.Err()
		}
	}
}
