package bench

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/launch"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// SequencerConfig configures Sequencer. Dir is required.
type SequencerConfig struct {
	Dir        string
	Seed       uint64
	Rows       int64 // rows in the backlog; default 500,000
	Partitions []int // numbers of partitions; default 8 and 256
	// Writes lists the numbers of rows that the producer distributes over the partitions at a time; default 4,096 and
	// 65,536. Small writes to many partitions make small messages, which cost more per row.
	Writes []int
	Runs   int // repetitions of each measurement; default 3
	Events func(Event)
}

// Sequencer measures how fast the partitions of a backlog on the embedded stream are merged into one log in time order.
// No job that reads its topic as such a log can train faster.
func Sequencer(ctx context.Context, cfg SequencerConfig) (*report.Report, error) {
	setDefault(&cfg.Rows, 500_000)
	setDefaultIfEmpty(&cfg.Partitions, 8, 256)
	setDefaultIfEmpty(&cfg.Writes, 4096, 65536)
	if cfg.Rows < 1 || !allPositive(cfg.Partitions) || !allPositive(cfg.Writes) {
		return nil, tidemill.Invalid("%d rows in %v partitions and writes of %v rows", "give numbers above 0", cfg.Rows, cfg.Partitions, cfg.Writes)
	}
	r := report.New("sequencer", fmt.Sprintf("One sequencer orders a backlog of %d clicks on the embedded stream by their time column.", cfg.Rows))
	for _, partitions := range cfg.Partitions {
		for _, write := range cfg.Writes {
			if err := cfg.measure(ctx, r, partitions, write); err != nil {
				return nil, fmt.Errorf("sequencer: %d partitions: %w", partitions, err)
			}
		}
	}
	r.Note("An operation is one row of 41 columns. The CPU time includes that of the stream's server, which runs in the same process.")
	return r.Done(), nil
}

// measure fills one topic and adds a result for each run over it.
func (cfg *SequencerConfig) measure(ctx context.Context, r *report.Report, partitions, write int) error {
	dir, err := os.MkdirTemp(cfg.Dir, "sequencer-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return launch.WithRunningNode(ctx, node.Config{DataDir: dir, Roles: []string{node.RoleStream}}, func(ctx context.Context, n *launch.InProcessNode) error {
		clicks := &workload.Clicks{Seed: cfg.Seed}
		feed, err := newClicksProducer(ctx, n, clicks, partitions)
		if err != nil {
			return err
		}
		defer feed.Close()
		if err := produceClickRange(ctx, feed, clicks, 0, cfg.Rows, write); err != nil {
			return err
		}
		name := fmt.Sprintf("partitions=%d/write=%d", partitions, write)
		for range repetitionsOrDefault(cfg.Runs) {
			took, err := measureWallAndCPUTime(func() error { return runSequencerOnClicks(ctx, n.Stream(), cfg.Rows) })
			if err != nil {
				return err
			}
			r.Add(name, cfg.Rows, took.metrics(cfg.Rows, "rows"))
			if cfg.Events != nil {
				cfg.Events(Event{time.Since(r.Began), fmt.Sprintf("sequencer %s: %.0f rows/s", name, float64(cfg.Rows)/took.seconds)})
			}
		}
		return nil
	})
}

// runSequencerOnClicks runs a sequencer over the topic of clicks, and checks that it orders the given number of rows.
func runSequencerOnClicks(ctx context.Context, stream source.Stream, rows int64) error {
	topic, err := stream.Open(ctx, topicName)
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	s := &tidemill.Spec{Time: tidemill.TimeSpec{Column: "ts"}, Train: tidemill.TrainSpec{OrderBy: "ts", Backlog: info.Next}}
	seq, err := merged.NewSequencer(ctx, topic, info, merged.ConfigToReproduceOrder(s, info.Schema, make(tidemill.Cut, info.Partitions), info.Next))
	if err != nil {
		return err
	}
	defer seq.Close()
	const spanRows = 1 << 15 // the number of rows that the trainer also requests at a time
	var ordered int64
	for !seq.Done() {
		next, err := seq.Next(ctx, spanRows, time.Time{})
		if err != nil {
			return err
		}
		ordered += next.Rows
	}
	if ordered != rows {
		return fmt.Errorf("%d of %d rows were ordered: %w", ordered, rows, tidemill.ErrCorrupt)
	}
	return nil
}
