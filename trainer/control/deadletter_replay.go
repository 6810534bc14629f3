package control

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// # Replaying dead letters
//
// job NAME replay-dead copies letters to the topic JOB.replay-LINEAGE, keyed by their lineage, partition and offset. The keys make the
// replay exact across repeats, crashes and any filters. The job reads that topic as an additional partition (Assignment.Origins), and a
// bounded job's end is extended for it. Undecodable rows are reread at their origin. A row that fails again becomes a new letter with a
// higher dead_attempts.
//
// A fix that changes the spec uses submit --from. The new lineage continues the inherited replay topic, so no row is trained twice. It may
// also replay the dead letters of the job that it started from, but only those before the starting cut (ancestor.lines).
//
// The gate and the watermark ignore replayed rows, because these are late and not a fair sample.
//
// Rejected:
//   - Training from JOB.dead directly. Filtered rows and repeated failures would need a second ledger.

// ReplayStatus is the response to VerbReplayDead. It counts the dead letters that were found and replayed.
type ReplayStatus struct {
	jobs.Status
	Letters   int `json:"letters"`   // number of this job's dead letters that match the filter
	Replayed  int `json:"replayed"`  // letters queued for training by this command
	Before    int `json:"before"`    // letters skipped because they were replayed earlier; each is replayed only once
	Undecoded int `json:"undecoded"` // letters whose rows still cannot be decoded, or are no longer in their source topic
	Left      int `json:"left"`      // letters not examined because the limit was reached
	// Topic is the replay topic, and Partition is the job partition that reads it. They are "" and -1 if there is
	// nothing to replay.
	Topic     string `json:"replay_topic,omitempty"`
	Partition int    `json:"replay_partition"`
}

// ReplayDead sends rows from a job's dead-letter topic to training again. It selects the letters whose cause equals
// reason or whose reason contains it, up to limit letters. An empty reason matches all letters, and a limit of 0
// means no limit.
//
// The rows are copied to the replay topic, which the job reads as an additional partition. Each letter has a
// deduplication key, so repeating the command never trains a row twice.
func (svc *Service) ReplayDead(ctx context.Context, job, reason string, limit int) (ReplayStatus, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return ReplayStatus{Partition: -1}, err
	}
	if limit < 0 {
		return ReplayStatus{Partition: -1}, tidemill.Invalid("limit %d", "give a number of rows of at least 1", limit)
	}
	return svc.replayLetters(ctx, job, limit, func(l *deadletter.Letter) bool { return l.Cause == reason || strings.Contains(l.Reason, reason) })
}

// replayLetters sends to training again the dead letters for which the callback matches returns true. The argument most
// limits their number; 0 means no limit.
func (svc *Service) replayLetters(ctx context.Context, job string, most int, matches func(*deadletter.Letter) bool) (out ReplayStatus, err error) {
	out.Partition = -1
	defer svc.replays.lock(job)()
	a, err := svc.readJobRecord(ctx, job)
	if err != nil {
		return out, err
	}
	if tidemill.JobOver(a.State) {
		return out, tidemill.Invalid("job %q is %s", "start it from its last snapshot with `tidemill submit --from`, then replay", job, a.State)
	}
	r := &deadLetterReplay{svc: svc, a: &a, matches: matches, limit: most, out: &out}
	if r.lines, err = svc.ancestorLineages(ctx, &a); err != nil {
		return out, err
	}
	end, err := r.copyMatchingLetters(ctx)
	if err != nil {
		return out, err
	}
	if f := svc.cfg.Replayed; f != nil && out.Replayed > 0 {
		f(job, out.Replayed)
	}
	if end > 0 {
		if out.Partition, err = r.waitUntilJobReadsTopic(ctx, end); err != nil {
			return out, err
		}
	}
	out.Status, err = svc.Status(ctx, job)
	return out, err
}

// ancestorLineages returns the earlier training runs (lineages) from which the job descends through warm starts, each with the
// offsets at which its successor branched off.
func (svc *Service) ancestorLineages(ctx context.Context, a *tidemill.Assignment) ([]jobs.Line, error) {
	if a.Snapshot == 0 { // a job without a snapshot was not warm-started
		return nil, nil
	}
	m, err := svc.readSnapshotManifest(ctx, a.Job, a.Snapshot)
	if err != nil || m.Ancestor == nil {
		return nil, err
	}
	return m.Ancestor.Lines, nil
}

// deadLetterReplay copies a job's dead letters to its replay topic.
type deadLetterReplay struct {
	svc     *Service
	a       *tidemill.Assignment // the job's record at the start of the replay
	lines   []jobs.Line          // earlier training runs from which the job descends through warm starts
	matches func(*deadletter.Letter) bool
	limit   int // maximum number of letters to replay; 0 means no limit
	out     *ReplayStatus
}

// copyMatchingLetters copies the matching letters. It returns the end offset of the replay topic, or 0 if there is nothing to replay.
func (r *deadLetterReplay) copyMatchingLetters(ctx context.Context) (end int64, err error) {
	stream := r.svc.cfg.Source
	dead, err := source.OpenSingleRowReader(ctx, stream, &r.a.Spec.Stream, tidemill.Origin{Topic: deadletter.TopicName(r.a.Job)})
	if errors.Is(err, tidemill.ErrNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer dead.Close()
	schema, err := model.DecodeSchema(r.a.Schema)
	if err != nil {
		return 0, err
	}
	r.out.Topic = r.topic()
	to, err := deadletter.Open(ctx, stream, r.out.Topic, schema)
	if err != nil {
		return 0, err
	}
	defer to.Close()
	info, err := to.Info(ctx)
	if err != nil {
		return 0, err
	}
	end = info.Next[0]
	for at := dead.Info.First[0]; at < dead.Info.Next[0]; at++ {
		row, _, err := dead.Row(ctx, at)
		if err != nil {
			return end, err
		}
		if row == nil {
			continue
		}
		if r.limit > 0 && r.out.Replayed == r.limit {
			row.Release()
			r.out.Left = int(dead.Info.Next[0] - at)
			break
		}
		err = r.copyLetter(ctx, to, row, &end)
		row.Release()
		if err != nil {
			return end, err
		}
	}
	return end, nil
}

// copyLetter copies one dead letter if it belongs to this job and matches the filter. It updates *end, the end offset
// of the replay topic.
func (r *deadLetterReplay) copyLetter(ctx context.Context, to *deadletter.Writer, row arrow.RecordBatch, end *int64) error {
	all, err := deadletter.LettersFromRows(row)
	if err != nil || len(all) != 1 {
		return err
	}
	l := all[0]
	if !r.isRowUntrained(l) || !r.matches(&l) {
		return nil
	}
	r.out.Letters++
	if l.Raw != nil || l.Cause == tidemill.BadDecode {
		// The letter has no decoded columns. Read the row from its source topic again, in case it can be decoded now.
		log, err := source.OpenSingleRowReader(ctx, r.svc.cfg.Source, &r.a.Spec.Stream, tidemill.Origin{Topic: l.Topic, Partition: l.Partition})
		if err != nil {
			return err
		}
		defer log.Close()
		row, _, err = log.Row(ctx, l.Offset)
		if err != nil {
			return err
		}
		if row == nil {
			r.out.Undecoded++
			return nil
		}
		defer row.Release()
		l.Raw = nil
	}
	at, err := to.Put(ctx, l, row, source.FormatAppendKey(fmt.Sprintf("%s/%d/%d", l.Lineage, l.Part, l.At), 1))
	if err != nil {
		return err
	}
	if at < *end {
		r.out.Before++
		return nil
	}
	*end = at + 1
	r.out.Replayed++
	return nil
}

// isRowUntrained reports whether the dead letter's row is missing from the job's training. That is the case if the
// current training run (lineage) wrote the letter, or if a run from which it was warm-started wrote the letter for a
// row before the branch point.
func (r *deadLetterReplay) isRowUntrained(l deadletter.Letter) bool {
	if l.Lineage == r.a.Lineage {
		return true
	}
	for _, line := range r.lines {
		if line.Lineage == l.Lineage && line.Job == r.a.Job && line.Cut.Covers(l.Part, l.At) {
			return true
		}
	}
	return false
}

// topic returns the name of the job's replay topic. If the job already reads one, even from an earlier lineage, that
// topic is reused so that its rows are not replayed twice.
func (r *deadLetterReplay) topic() string {
	own := deadletter.ReplayTopicName(r.a.Job, "")
	for _, o := range r.a.Origins {
		if strings.HasPrefix(o.Topic, own) {
			return o.Topic
		}
	}
	return deadletter.ReplayTopicName(r.a.Job, r.a.Lineage)
}

// waitUntilJobReadsTopic waits until the job is set to read the replay topic up to end. It returns the job's partition number
// for that topic.
func (r *deadLetterReplay) waitUntilJobReadsTopic(ctx context.Context, end int64) (partition int, err error) {
	t, err := r.svc.cfg.Source.Open(ctx, r.out.Topic)
	if err != nil {
		return -1, err
	}
	defer t.Close()
	info, err := t.Info(ctx)
	if err != nil {
		return -1, err
	}
	o := tidemill.Origin{Topic: r.out.Topic, Identity: info.Identity}
	if r.a.Spec.Train.End != nil {
		o.End = end
	}
	asked := time.Time{}
	partition = -1
	err = r.svc.waitUntil(ctx, func() (bool, error) {
		now, err := r.svc.readJobRecord(ctx, r.a.Job)
		if err != nil {
			return false, err
		}
		for p, have := range now.Origins {
			if have.SameLog(o) && have.End >= o.End {
				partition = p
				return true, nil
			}
		}
		if tidemill.JobOver(now.State) {
			return false, fmt.Errorf("job %q has just ended, and will not train on the replayed rows: %w", r.a.Job, tidemill.ErrNotReady)
		}
		if time.Since(asked) > pollInterval/2 { // repeat the order, because a change of leader or a rewind may lose it
			asked = time.Now()
			if err := r.svc.cfg.Leader.Tell(ctx, r.a.Job, wire.JobOrder{Read: []tidemill.Origin{o}}); !errors.Is(err, tidemill.ErrNotFound) {
				return false, err
			}
		}
		return false, nil
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("the rows are in topic %q, and the job does not read it yet; repeat the command: %w", r.out.Topic, tidemill.ErrUnavailable)
	}
	return partition, err
}
