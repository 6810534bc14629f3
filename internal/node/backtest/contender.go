package backtest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// A Contender is a job or a model file whose predictions a backtest measures.
type Contender struct {
	Name string
	// Stream is the topic that holds a job's rows in the cluster. For a job with a label join it is the topic of the
	// events. It is nil for a model file.
	Stream *tidemill.StreamSpec
	// Join is the job's label join, or nil.
	Join *Join
	// Pipe is the pipe of a statement that joins labels or tables, or nil.
	Pipe *sql.Rows

	submission *jobs.Submission
	draft      *tidemill.Spec // the job's spec as written, before defaults and inferred settings are added
	imported   *control.Import
	files      [][]byte
}

// ContenderFromJob returns the contender for the text of a job file, in YAML or SQL. file is its name in errors.
func ContenderFromJob(name, file string, text []byte) (*Contender, error) {
	if sql.IsInsert(text) {
		return nil, tidemill.Invalid("%s is a pipe, which has no model", "name a job that trains a model", name)
	}
	c := &Contender{Name: name, submission: &jobs.Submission{YAML: text, File: file, Files: map[string]string{}}}
	draft, joined, err := control.Draft(c.submission)
	if err != nil {
		return nil, err
	}
	if err := task.Backtests.Check(draft, name); err != nil {
		return nil, err
	}
	c.draft, c.Stream = draft, &draft.Stream
	if joined != nil {
		input, err := joined.EventInputSpec()
		if err != nil {
			return nil, err
		}
		c.Stream, c.Pipe = &tidemill.StreamSpec{Topic: joined.Topic, Kafka: input.Stream.Kafka}, joined
	}
	if joined != nil && joined.Label != "" {
		pipe, err := joined.Pipe()
		if err != nil {
			return nil, err
		}
		c.Join = JoinOfPipe(pipe, joined.Topic, draft.Time, draft.Former)
	}
	return c, nil
}

// SpecBeforeDefaults returns the job's spec before defaults and inferred settings are added, or nil for a model file. The caller
// must not modify it.
func (c *Contender) SpecBeforeDefaults() *tidemill.Spec { return c.draft }

// MergeOrder returns a partial job that merges the partitions of a topic as c does. c may be nil.
func (c *Contender) MergeOrder() (s tidemill.Spec) {
	if c.keepsWindows() {
		s = tidemill.Spec{Time: c.draft.Time, Columns: c.draft.Columns, Former: c.draft.Former}
	}
	return s
}

// keepsWindows reports whether c is a job whose values depend on the order of the rows. c may be nil.
func (c *Contender) keepsWindows() bool {
	return c != nil && c.draft != nil && windowed.KeepsStatePerKey(c.draft)
}

// AttachModelFile adds a model file that a job's columns refer to by name. If name is "", data is the job's graph file.
func (c *Contender) AttachModelFile(name string, data []byte) {
	c.files = append(c.files, data)
	if name == "" {
		c.submission.Graph = sha256Hex(data)
	} else {
		c.submission.Files[name] = sha256Hex(data)
	}
}

// ContenderFromModelFile returns the contender for a file that import accepts. Only the fields File, Columns, Positive and Label of
// o are used. Label is needed only in a backtest without jobs.
func ContenderFromModelFile(name string, data []byte, o control.Import) *Contender {
	o.Model, o.Topic, o.Sum = "imported", sampleTopic, sha256Hex(data)
	return &Contender{Name: name, imported: &o, files: [][]byte{data}}
}

// NeedsLabel reports whether the contender is a model file that does not name the column which it predicts.
func (c *Contender) NeedsLabel() bool {
	return c.imported != nil && modelkind.Of(c.files[0]) != modelkind.Exported
}

func sha256Hex(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// A preparedContender is a contender that is ready to be replayed.
type preparedContender struct {
	name  string
	spec  *tidemill.Spec
	file  *snapshot.VersionFiles // the imported model file; nil for a job
	notes []string
	// follows is true if the job's replicas read events from a different topic than the one with the labelled rows.
	follows bool
}

// Labels and features are inferred from a sample of the first rows of the history. The sample has as many rows as have
// a known label when scoring begins, clamped to these limits.
const (
	leastSample, mostSample = 1000, 200_000
	sampleBytes             = 64 << 20
	sampleTopic             = "history"
)

// prepareContenders completes the specs of all contenders from a sample of the backlog. If that fails, for example because all
// labels in the backlog are equal, it retries with later rows too.
func (r *backtestRun) prepareContenders(ctx context.Context, store *blob.Bucket) ([]preparedContender, error) {
	for _, c := range r.cfg.Contenders {
		for _, data := range c.files {
			if _, err := snapshot.WriteGraph(ctx, store, data); err != nil {
				return nil, err
			}
		}
	}
	n := min(max(r.backlog, leastSample), mostSample)
	entries, err := r.completeContenderSpecs(ctx, store, n)
	if errors.Is(err, tidemill.ErrInvalid) && n < min(r.history.Rows(), mostSample) {
		return r.completeContenderSpecs(ctx, store, mostSample)
	}
	return entries, err
}

// completeContenderSpecs completes the specs of all contenders from the first n rows. Model files predict the label of the first
// job.
func (r *backtestRun) completeContenderSpecs(ctx context.Context, store *blob.Bucket, n int64) ([]preparedContender, error) {
	stream := mem.New(mem.Config{})
	defer stream.Close()
	topic, err := stream.Create(ctx, sampleTopic, 1, r.schema)
	if err != nil {
		return nil, err
	}
	size := 0
	err = r.history.scanWithUnknown(ctx, n, func(all judgedRows) error {
		rec, times := all.labelled()
		if len(times) == 0 {
			return nil
		}
		if size += rows.Size(rec); size > sampleBytes && size > rows.Size(rec) {
			return io.EOF
		}
		for _, part := range rows.Split(rec, rows.MaxAppend) {
			if _, err := topic.Append(ctx, 0, part, ""); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	offline, err := control.NewOffline(topic, store)
	if err != nil {
		return nil, err
	}
	var first *tidemill.Spec
	entries := make([]preparedContender, len(r.cfg.Contenders))
	for i, c := range r.cfg.Contenders {
		e := &entries[i]
		e.name = c.Name
		if c.submission == nil {
			continue
		}
		c.submission.UntilEnd, e.follows = r.delay.Forever, c.Join != nil || c.draft.Stream.Follow != ""
		if e.spec, e.notes, err = offline.Complete(ctx, c.submission); err != nil {
			return nil, err
		}
		if err := task.Backtests.Check(e.spec, c.Name); err != nil { // a graph's file may have changed the task
			return nil, err
		}
		if first == nil {
			first = e.spec
		}
	}
	for i, c := range r.cfg.Contenders {
		e := &entries[i]
		if c.imported != nil {
			if e.file, e.notes, err = offline.Import(ctx, c.imported, first); err != nil {
				return nil, err
			}
			e.spec = &e.file.Spec
		}
	}
	return entries, checkLossesComparable(entries)
}

// checkLossesComparable returns an error if the contenders' losses are not comparable, because their label types or weights differ.
// The label values are compared later, row by row.
func checkLossesComparable(entries []preparedContender) error {
	a := &entries[0]
	for _, b := range entries {
		if first, other := task.ObjectiveOf(a.spec), task.ObjectiveOf(b.spec); !first.IsComparable(other) {
			return tidemill.Invalid("%s has the task %s for column %q, and %s has the task %s for column %q", "backtest them separately",
				a.name, task.Of(a.spec).Name, first.Outcome.Column, b.name, task.Of(b.spec).Name, other.Outcome.Column)
		}
	}
	at := slices.IndexFunc(entries, func(b preparedContender) bool {
		return b.spec.Label.Type != a.spec.Label.Type || b.spec.Weight != a.spec.Weight
	})
	if at < 0 {
		return nil
	}
	describe := func(e *preparedContender) string {
		if e.spec.Weight == "" {
			return fmt.Sprintf("%s has a %s label", e.name, e.spec.Label.Type)
		}
		return fmt.Sprintf("%s has a %s label with the weights in column %q", e.name, e.spec.Label.Type, e.spec.Weight)
	}
	return tidemill.Invalid("%s, and %s", "backtest them separately", describe(a), describe(&entries[at]))
}
