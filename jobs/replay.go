package jobs

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/deadletter"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
)

// ReplayStatus answers VerbReplayDead: what was found in the dead-letter topic, and what the
// job reads again from now on.
type ReplayStatus struct {
	Status
	Letters   int `json:"letters"`   // of this job that match
	Replayed  int `json:"replayed"`  // given to training by this command
	Before    int `json:"before"`    // given to training before; once is all that a letter gets
	Undecoded int `json:"undecoded"` // still cannot be decoded, or are no longer where they were
	Left      int `json:"left"`      // not looked at since the limit was reached
	// Topic is where the job reads them, as its partition Partition; "" and -1: there is nothing.
	Topic     string `json:"replay_topic,omitempty"`
	Partition int    `json:"replay_partition"`
}

// ReplayDead gives rows of a job's dead-letter topic to training again: those whose cause is
// reason or whose reason contains it ("": all), at most limit ("": all). They are copied to the
// replay topic under a key per letter, which keeps a letter from being trained twice whoever
// repeats the command, and the job reads that topic as a partition of its own.
func (svc *Service) ReplayDead(ctx context.Context, job, reason, limit string) (out ReplayStatus, err error) {
	out.Partition = -1
	most := 0
	if limit != "" {
		if most, err = strconv.Atoi(limit); err != nil || most < 1 {
			return out, tidemill.Invalid("limit %q", "give a number of rows of at least 1", limit)
		}
	}
	return svc.replayLetters(ctx, job, most, func(l *deadletter.Letter) bool { return l.Cause == reason || strings.Contains(l.Reason, reason) })
}

// replayLetters is ReplayDead for the letters that match, up to most unless that is 0.
func (svc *Service) replayLetters(ctx context.Context, job string, most int, matches func(*deadletter.Letter) bool) (out ReplayStatus, err error) {
	out.Partition = -1
	defer svc.replays.lock(job)()
	a, err := svc.record(ctx, job)
	if err != nil {
		return out, err
	}
	if tidemill.JobOver(a.State) {
		return out, tidemill.Invalid("job %q is %s", "start it from its last snapshot with `tidemill submit --from`, then replay", job, a.State)
	}
	r := &replay{svc: svc, a: &a, matches: matches, most: most, out: &out}
	if r.lines, err = svc.ancestors(ctx, &a); err != nil {
		return out, err
	}
	end, err := r.copy(ctx)
	if err != nil {
		return out, err
	}
	if f := svc.cfg.Replayed; f != nil && out.Replayed > 0 {
		f(job, out.Replayed)
	}
	if end > 0 {
		if out.Partition, err = r.join(ctx, end); err != nil {
			return out, err
		}
	}
	out.Status, err = svc.Status(ctx, job)
	return out, err
}

// ancestors returns the lineages that a job's goes back to, with where each was left.
func (svc *Service) ancestors(ctx context.Context, a *tidemill.Assignment) ([]snapshot.Line, error) {
	if a.Snapshot == 0 { // it began from nothing
		return nil, nil
	}
	m, err := svc.manifestOf(ctx, a.Job, a.Snapshot)
	if err != nil || m.Ancestor == nil {
		return nil, err
	}
	return m.Ancestor.Lines, nil
}

// replay copies letters of a job to the topic from which it reads them again.
type replay struct {
	svc     *Service
	a       *tidemill.Assignment // the job's record when this began
	lines   []snapshot.Line      // that its lineage goes back to
	matches func(*deadletter.Letter) bool
	most    int // letters; 0: all
	out     *ReplayStatus
}

// copy copies them and returns where the topic ends; 0: there is nothing.
func (r *replay) copy(ctx context.Context) (end int64, err error) {
	stream := r.svc.cfg.Source
	dead, err := source.OpenPicker(ctx, stream, &r.a.Spec.Stream, tidemill.Origin{Topic: deadletter.Topic(r.a.Job)})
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
		if r.most > 0 && r.out.Replayed == r.most {
			row.Release()
			r.out.Left = int(dead.Info.Next[0] - at)
			break
		}
		err = r.one(ctx, to, row, &end)
		row.Release()
		if err != nil {
			return end, err
		}
	}
	return end, nil
}

// one copies one letter if it is this job's and matches. end is the replay topic's.
func (r *replay) one(ctx context.Context, to *deadletter.Box, row arrow.RecordBatch, end *int64) error {
	all, err := deadletter.Read(row)
	if err != nil || len(all) != 1 {
		return err
	}
	l := all[0]
	if !r.ours(l) || !r.matches(&l) {
		return nil
	}
	r.out.Letters++
	if l.Raw != nil || l.Cause == tidemill.BadDecode {
		// Its columns are to be had where it was read, if it can be decoded by now.
		log, err := source.OpenPicker(ctx, r.svc.cfg.Source, &r.a.Spec.Stream, tidemill.Origin{Topic: l.Topic, Partition: l.Partition})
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
	at, err := to.Put(ctx, l, row, source.FormatKey(fmt.Sprintf("%s/%d/%d", l.Lineage, l.Part, l.At), 1))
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

// ours reports whether a letter's row is neither trained by this lineage nor will be: it was put
// aside by it, or by one that it comes from, before they parted.
func (r *replay) ours(l deadletter.Letter) bool {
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

// topic names the topic that the job reads replayed rows from: the one that it reads
// already, also if it was an earlier lineage's, since what is in it is not to be replayed again.
func (r *replay) topic() string {
	own := deadletter.ReplayTopic(r.a.Job, "")
	for _, o := range r.a.Origins {
		if strings.HasPrefix(o.Topic, own) {
			return o.Topic
		}
	}
	return deadletter.ReplayTopic(r.a.Job, r.a.Lineage)
}

// join waits until the job reads the replay topic up to end, and returns as which partition.
func (r *replay) join(ctx context.Context, end int64) (partition int, err error) {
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
	err = r.svc.until(ctx, func() (bool, error) {
		now, err := r.svc.record(ctx, r.a.Job)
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
			return false, fmt.Errorf("job %q has just ended, and trains the replayed rows no more: %w", r.a.Job, tidemill.ErrNotReady)
		}
		if time.Since(asked) > lookAnyway/2 { // a trainer that has just taken over, or a rewind, may forget it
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
