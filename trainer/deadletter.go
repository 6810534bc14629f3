package trainer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// # Dead letters
//
// A row is dead-lettered only for a cause that would recur. Failed reads, pulls and pushes are retried, and damage to the job's own stored
// state stops the job. In a batch with a non-finite gradient, bisection finds the offending rows. The result depends only on rows and
// parameters, so a replay finds the same rows.
//
// Dead letters are written exactly once. Each manifest lists the bad rows that are not yet known to be in JOB.dead. After the commit, the
// trainer copies them there with the key LINEAGE/PARTITION/OFFSET, so a repeat adds nothing, and a new trainer needs only the newest
// manifest. A letter has the row's columns, all nullable, and dead_lineage, dead_topic, dead_partition, dead_offset, dead_cause,
// dead_reason, dead_time, dead_attempts and dead_raw (undecodable bytes). A column whose type has changed appears twice.
//
// train.max_bad_rows is checked at each snapshot. A share is computed as if there were at least 1,000 rows, since one bad row among the
// first ten says little.
//
// Rejected:
//   - Dropping the whole batch when only a sum overflows. Good rows would be lost.
//   - Writing only the letters since the parent snapshot. A crash between commit and append would lose some.

// deadLetterWriter appends a job's bad rows to its dead-letter topic, after the manifest that lists them is committed. Only
// the newest manifest is needed, because each manifest lists a row again until a snapshot request confirms that the row
// is in the topic. Appends are keyed by lineage, partition and offset, so a repeated append, by this trainer or its
// successor, adds nothing.
type deadLetterWriter struct {
	r    *jobRunner
	log  *slog.Logger
	kick chan struct{} // wakes the goroutine that appends the dead letters; capacity 1

	mu      sync.Mutex
	todo    *snapshot.Manifest // the newest manifest whose rows are not all appended yet; guarded by mu
	settled tidemill.Cut       // the bad rows before this cut are in the topic; guarded by mu
	final   bool               // no further manifest will come; guarded by mu
	trouble string             // the error of the last failed append, or ""; guarded by mu
}

// maxDead is the maximum number of bad rows that a manifest lists. Later manifests list the rest.
const maxDead = 1 << 16

func newDeadLetterWriter(r *jobRunner) *deadLetterWriter {
	return &deadLetterWriter{r: r, log: r.log, kick: make(chan struct{}, 1)}
}

// enqueueBadRows queues the bad rows of a committed manifest.
func (d *deadLetterWriter) enqueueBadRows(m *snapshot.Manifest) {
	d.mu.Lock()
	d.todo = m
	d.mu.Unlock()
	trySignal(d.kick)
}

// finish signals that no further manifest will come.
func (d *deadLetterWriter) finish() {
	d.mu.Lock()
	d.final = true
	d.mu.Unlock()
	trySignal(d.kick)
}

// appendedCut returns the cut before which all bad rows are in the dead-letter topic. It may be nil.
func (d *deadLetterWriter) appendedCut() tidemill.Cut {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.settled.Clone()
}

// pendingRows returns the number of rows that still have to be appended, and the last error if appending fails.
func (d *deadLetterWriter) pendingRows() (rows int, trouble string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.todo != nil {
		for _, b := range d.todo.BadRows {
			if !d.settled.Covers(b.Partition, b.Offset) {
				rows++
			}
		}
	}
	return rows, d.trouble
}

// capCutAtPendingBadRows lowers each offset of the given cut to the partition's first bad row that is not in the dead-letter topic yet.
func (d *deadLetterWriter) capCutAtPendingBadRows(cut tidemill.Cut) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.todo == nil {
		return
	}
	for _, b := range d.todo.BadRows {
		if b.Partition < len(cut) && !d.settled.Covers(b.Partition, b.Offset) {
			cut[b.Partition] = min(cut[b.Partition], b.Offset)
		}
	}
}

// run appends dead letters until ctx ends, or until all are appended after finish.
func (d *deadLetterWriter) run(ctx context.Context) {
	wait := retry.Backoff{First: 50 * time.Millisecond, Most: 10 * time.Second}
	for ctx.Err() == nil {
		d.mu.Lock()
		m, final := d.todo, d.final
		d.mu.Unlock()
		if m == nil {
			if final {
				return
			}
			select {
			case <-d.kick:
			case <-ctx.Done():
			}
			continue
		}
		err := d.append(ctx, m)
		if ctx.Err() != nil {
			return
		}
		d.mu.Lock()
		if err == nil {
			d.settled, d.trouble = d.appendedCutAfterManifest(m), ""
			if d.todo == m {
				d.todo = nil
			}
		} else {
			d.trouble = err.Error()
		}
		d.mu.Unlock()
		if err == nil {
			wait.Reset()
			continue
		}
		d.log.Warn("cannot append bad rows to the dead-letter topic yet", "topic", deadletter.TopicName(d.r.job), "err", err)
		if final && errors.Is(err, tidemill.ErrInvalid) {
			return // a retry cannot succeed, and the manifest still lists the rows
		}
		wait.WaitAfter(ctx, err)
	}
}

// appendedCutAfterManifest returns the cut before which all bad rows are in the dead-letter topic once m's rows have been appended. The
// caller holds mu.
func (d *deadLetterWriter) appendedCutAfterManifest(m *snapshot.Manifest) tidemill.Cut {
	cut := m.Cut.Clone()
	if len(m.BadRows) < maxDead {
		return cut
	}
	// The list, which is sorted by partition, was truncated.
	last := m.BadRows[len(m.BadRows)-1]
	for p := range cut {
		switch {
		case p == last.Partition:
			cut[p] = last.Offset + 1
		case p > last.Partition && p < len(d.settled):
			cut[p] = d.settled[p]
		case p > last.Partition:
			cut[p] = 0
		}
	}
	return cut
}

// append adds the rows that m lists and the topic does not have yet.
func (d *deadLetterWriter) append(ctx context.Context, m *snapshot.Manifest) error {
	own := m.BadRows
	if a := m.Ancestor; a != nil && len(a.Lines) > 0 {
		// Bad rows from before the job's current lineage (its history of snapshots) began are dead letters of the
		// previous lineage.
		before := a.Lines[len(a.Lines)-1].Cut
		own = slices.DeleteFunc(slices.Clone(own), func(b snapshot.BadRow) bool { return before.Covers(b.Partition, b.Offset) })
	}
	if len(own) == 0 {
		return nil
	}
	t, err := d.open(ctx)
	if err != nil {
		return err
	}
	defer t.Close()
	added := 0
	for rest := own; len(rest) > 0; {
		p := rest[0].Partition
		n := slices.IndexFunc(rest, func(b snapshot.BadRow) bool { return b.Partition != p })
		if n < 0 {
			n = len(rest)
		}
		k, err := d.appendPartition(ctx, t, p, rest[:n], m.Created)
		added += k
		if err != nil {
			return err
		}
		rest = rest[n:]
	}
	if added > 0 {
		d.log.Info("appended bad rows to the dead-letter topic", "topic", deadletter.TopicName(d.r.job), "rows", added)
		if f := d.r.t.cfg.Events.DeadLettered; f != nil {
			f(d.r.job, added)
		}
	}
	return nil
}

// appendPartition appends the bad rows of one of the job's partitions, and returns how many were new.
func (d *deadLetterWriter) appendPartition(ctx context.Context, t *deadletter.Writer, p int, bad []snapshot.BadRow, at time.Time) (added int, err error) {
	prefix := fmt.Sprintf("%s/%d", d.r.line, p)
	key, err := t.LastKey(ctx, prefix)
	if err != nil {
		return 0, err
	}
	after := int64(0)
	if key != "" {
		if _, after, err = source.SplitAppendKey(key); err != nil {
			return 0, err
		}
		bad = slices.DeleteFunc(slices.Clone(bad), func(b snapshot.BadRow) bool { return b.Offset <= after })
	}
	if len(bad) == 0 {
		return 0, nil
	}
	origin := d.r.sourceOfPartition(p)
	log, err := source.OpenSingleRowReader(ctx, d.r.t.cfg.Source, &d.r.spec.Stream, origin)
	if err != nil {
		return 0, err
	}
	defer log.Close()
	out := t.NewBatcher(prefix, after)
	defer out.DiscardBuffered()
	for _, b := range bad {
		rec, raw, err := log.Row(ctx, b.Offset)
		if err != nil {
			return out.Sent, err
		}
		l := deadletter.Letter{
			Lineage: d.r.line, Topic: origin.Topic, Partition: origin.Partition, Offset: b.Offset,
			Cause: b.Cause, Reason: b.Reason, Time: at, Attempts: 1, Part: p, At: b.Offset, Raw: raw,
		}
		if l, err = l.Again(rec); err == nil {
			err = out.Add(ctx, l, rec, b.Offset)
		}
		if rec != nil {
			rec.Release()
		}
		if err != nil {
			return out.Sent, err
		}
	}
	err = out.Send(ctx)
	return out.Sent, err
}

// open opens the dead-letter topic, and creates it if necessary.
func (d *deadLetterWriter) open(ctx context.Context) (*deadletter.Writer, error) {
	return deadletter.Open(ctx, d.r.t.cfg.Source, deadletter.TopicName(d.r.job), d.r.schema)
}

// tooManyBadRowsMessage returns the message for a job that pauses because m counts too many bad rows.
func (d *deadLetterWriter) tooManyBadRowsMessage(m *snapshot.Manifest) string {
	budget := d.r.spec.Train.MaxBadRows
	d.r.t.mu.Lock()
	if p := d.r.asg.Pardon; !p.MaxBadRows.IsZero() {
		budget = p.MaxBadRows
	}
	d.r.t.mu.Unlock()
	var causes []string
	for _, c := range tidemill.BadCauses() {
		if n := m.BadCounts[c]; n > 0 {
			causes = append(causes, fmt.Sprintf("%s: %d", c, n))
		}
	}
	var newest []string
	for i := len(m.BadRows) - 1; i >= 0 && len(newest) < 3; i-- {
		b := m.BadRows[i]
		newest = append(newest, fmt.Sprintf("offset %d of partition %d (%s)", b.Offset, b.Partition, b.Reason))
	}
	if progress.BadRowsSuggestDivergence(m.BadCounts) { // the model has diverged, and the rows are not at fault
		return fmt.Sprintf("%s. The rows are in topic %s", progress.ModelQualityWarning(&d.r.spec, jobs.Report{}, m.BadCounts), deadletter.TopicName(d.r.job))
	}
	return fmt.Sprintf("%d rows were put aside as bad (%s), more than train.max_bad_rows: %s allows; the newest: %s. They are in topic %s. Accept them with `tidemill job %s resume`, "+
		"raise the limit with `resume --max-bad-rows N`, or fix the cause and train them with `replay-dead`",
		m.Bad(), strings.Join(causes, ", "), budget, strings.Join(newest, "; "), deadletter.TopicName(d.r.job), d.r.job)
}
