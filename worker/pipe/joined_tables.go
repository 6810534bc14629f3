package pipe

import (
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// joinSource returns a pipe's source with the columns of its look-ups. waiting returns the offsets from which the pipe may still read the
// source. Closing the result closes from.
func (t *Pipes) joinSource(ctx context.Context, rec *Record, from source.Topic, waiting func(context.Context) (tidemill.Cut, error)) (*tables.JoinedTopic, error) {
	return tables.Join(ctx, t.cfg.Source, from, rec.Reads.Lookups, func() *tables.Set {
		events := newWaitingEvents(&rec.Reads, from, waiting)
		return tables.NewSet(rec.Reads.Lookups, func(d lookup.Definition) tables.Config {
			table := rec.Reads.Tables[d.Topic]
			return tables.Config{
				Definition: d, Stream: t.cfg.Source, Logger: t.log.With("pipe", rec.Name), CheckpointStore: t.cfg.Bucket, CheckpointOwner: rec.checkpointOwner(),
				RequiredTopicIdentity: table.Identity, InitialRowsEndOffsets: table.Known, OldestEventToJoin: events.floor,
			}
		})
	})
}

// checkpointOwner names the checkpoints of the pipe's tables. They lack the history before the pipe's position, so a later submit cannot
// use them.
func (r *Record) checkpointOwner() string { return "pipe-" + r.Lineage }

// holdTables keeps the stream from dropping the rows of a pipe's tables.
func (t *Pipes) holdTables(ctx context.Context, rec *Record) error {
	for i := range rec.Reads.Lookups {
		if err := tables.Hold(ctx, t.cfg.Source, rec.Name, lookup.DefinitionOf(&rec.Reads.Lookups[i]), nil); err != nil {
			return err
		}
	}
	return nil
}

// lacksTable reports whether the topic of one of the pipe's tables was deleted.
func (t *Pipes) lacksTable(ctx context.Context, rec *Record) bool {
	return slices.ContainsFunc(lookup.Topics(rec.Reads.Lookups), func(name string) bool {
		_, err := tables.Describe(ctx, t.cfg.Source, name)
		return errors.Is(err, tidemill.ErrNotFound)
	})
}

// releaseTables undoes holdTables, and deletes the checkpoints of the pipe's tables.
func (t *Pipes) releaseTables(ctx context.Context, rec *Record) (err error) {
	if len(rec.Reads.Lookups) == 0 {
		return nil
	}
	for i := range rec.Reads.Lookups {
		err = errors.Join(err, tables.Release(ctx, t.cfg.Source, rec.Name, lookup.DefinitionOf(&rec.Reads.Lookups[i])))
	}
	return errors.Join(err, tables.DeleteCheckpoints(ctx, t.cfg.Bucket, rec.checkpointOwner()))
}

// openJoinedSource returns the source of a running pipe with the columns of its look-ups, and a view of it that counts their outcomes.
// Closing the first closes from.
func (r *pipeRunner) openJoinedSource(ctx context.Context, q *compiledQuery, noted *Record, from source.Topic) (joined, counting *tables.JoinedTopic, err error) {
	joined, err = r.t.joinSource(ctx, r.rec, from, func(ctx context.Context) (tidemill.Cut, error) {
		now, _, err := r.t.readRecord(ctx, r.rec.Name) // another process would resume at the record's position
		if err != nil {
			return nil, err
		}
		r.mu.Lock()
		plans, agreed := r.windows.plans(), r.agreed
		r.mu.Unlock()
		return r.oldestNeededOffsets(ctx, from, agreed.resumeCut(now.Cut), plans)
	})
	if err != nil {
		return nil, nil, err
	}
	joined.SkipsEventsTooOldToJoin = true
	joined.UsesNowForMissingTimes = len(q.models) > 0
	view := *joined
	view.ReportLookupCounts = r.countLookups

	set := joined.Tables()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tables, r.joined = set, furtherJoinStatus(r.joined, noted.joinStatus())
	return joined, &view, nil
}

// joinStatus returns the status of each look-up as of the record's checkpoint.
func (r *Record) joinStatus() []jobs.JoinStatus {
	all := slices.Clone(r.Joined)
	for _, l := range r.Reads.Lookups[min(len(all), len(r.Reads.Lookups)):] {
		all = append(all, jobs.JoinStatus{Name: l.Name, Topic: l.Topic})
	}
	return all
}

// furtherJoinStatus returns a copy of the status that has counted more events, or of a if both have counted the same.
func furtherJoinStatus(a, b []jobs.JoinStatus) []jobs.JoinStatus {
	if len(a) == 0 || len(b) > 0 && b[0].Events() > a[0].Events() {
		return slices.Clone(b)
	}
	return slices.Clone(a)
}

// countLookups adds the outcomes of a batch to the pipe's status.
func (r *pipeRunner) countLookups(counts []lookup.Counts) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, c := range counts {
		s := &r.joined[i]
		s.Found += c.Found
		s.TooEarly += c.TooEarly
		s.Unknown += c.Unknown
		s.SameTime += c.SameTime
		s.Missed += c.Missed
		s.LatestMillis = max(s.LatestMillis, c.LatestMillis)
	}
}

// currentJoinStatus returns the status of each look-up, with the present size of its table. The caller holds mu.
func (r *pipeRunner) currentJoinStatus() []jobs.JoinStatus {
	for i := range r.joined {
		t, _ := r.tables.Followers[i].Current()
		if t == nil {
			continue
		}
		s, stats := &r.joined[i], t.Stats()
		s.Keys, s.Bytes, s.Unusable = stats.Keys, stats.Bytes, stats.Unusable
		if stats.Oldest <= stats.Newest {
			s.NewestMillis = stats.Newest
		}
	}
	return slices.Clone(r.joined)
}

// saveTables writes the checkpoints of the pipe's tables that are due.
func (r *pipeRunner) saveTables(ctx context.Context, set *tables.Set) {
	for i, f := range set.Followers {
		saved, err := f.SaveIfDue(ctx)
		if saved != nil {
			err = tables.Hold(ctx, r.t.cfg.Source, r.rec.Name, lookup.DefinitionOf(&set.Lookups[i]), saved)
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("the checkpoint of a joined table was not written, so a restart may take longer", "topic", set.Lookups[i].Topic, "err", err)
		}
	}
}
