package rows

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// labelJoinInputTopic returns the topic that holds the job's rows before labels are joined to them, or "" if there is none.
func (r *Reader) labelJoinInputTopic() string {
	s := &r.Spec.Stream
	changesRows := func(p tidemill.PipeStep) bool { return p.Kafka != nil || p.Where != "" || len(p.Columns) > 0 }
	if s.Follow == s.Topic || slices.ContainsFunc(s.Pipes, changesRows) {
		return s.Events
	}
	return cmp.Or(s.Events, s.Follow)
}

// markUnlabelledTopicEnd sets the monitor's start to the present end of the topic of unlabelled events, unless it has a position in
// that topic. The monitor starts later, and a column that broke in between would otherwise look normal to it.
func (r *Reader) markUnlabelledTopicEnd(ctx context.Context) {
	d, stream := &r.drift, r.Spec.Stream
	stream.Topic = r.labelJoinInputTopic()
	if stream.Topic != d.eventsTopic {
		d.eventsTopic, d.eventsSeen = stream.Topic, nil
	}
	if stream.Topic == "" || d.eventsSeen != nil {
		return
	}
	topic, info, err := r.openStreamTopic(ctx, &stream)
	if err != nil {
		return // judging does not need this topic, and the monitor logs why it cannot be read
	}
	topic.Close()
	d.eventsSeen = info.Next.Clone()
}

// startUnlabelledDriftMonitor starts a goroutine that monitors the topic of not yet labelled events for input drift, until ctx ends.
func (r *Reader) startUnlabelledDriftMonitor(ctx context.Context, readers *sync.WaitGroup) {
	if r.drift.eventsTopic == "" || r.End != nil {
		return
	}
	stream, plan, columns := r.Spec.Stream, r.plan, r.inputColumns()
	stream.Topic = r.drift.eventsTopic
	readers.Go(func() {
		for wait := (retry.Backoff{First: time.Second, Most: 10 * time.Minute}); ctx.Err() == nil; wait.Wait(ctx) {
			err := r.monitorUnlabelledTopicDrift(ctx, &stream, plan, columns)
			if ctx.Err() != nil {
				return
			}
			r.cfg.Logger.Warn("events cannot be monitored for drift", "topic", stream.Topic, "err", err)
			if retry.IsDataLoss(err) { // the same rows would fail again
				r.drift.eventsSeen = nil
			}
		}
	})
}

// The unlabelled events are read at intervals, because a reader that waited for each one would cost as much as a replica's.
const (
	eventPause     = 750 * time.Millisecond
	idleEventPause = 4 * time.Second // for a topic that has had no new rows for eventsIdleFor
	eventsIdleFor  = 10 * time.Second
)

// monitorUnlabelledTopicDrift monitors a topic from the monitor's position until reading fails. It runs concurrently with the Reader's
// own goroutine.
func (r *Reader) monitorUnlabelledTopicDrift(ctx context.Context, stream *tidemill.StreamSpec, plan *feature.Plan, columns []string) error {
	topic, info, err := r.openStreamTopic(ctx, stream)
	if err != nil {
		return err
	}
	defer topic.Close()
	d := &r.drift
	var sampler sampler
	for lastRows := time.Now(); ; {
		if d.eventsSeen = resumeCut(d.eventsSeen, &info); !slices.Equal(d.eventsSeen, info.Next) {
			lastRows = time.Now()
			if err := r.monitorEventsToEnd(ctx, topic, info, plan, columns, &sampler); err != nil {
				return err
			}
		}
		pause := eventPause
		if time.Since(lastRows) > eventsIdleFor {
			pause = idleEventPause
		}
		if !retry.Sleep(ctx, pause) {
			return ctx.Err()
		}
		if info, err = topic.Info(ctx); err != nil {
			return err
		}
	}
}

// monitorEventsToEnd passes the events from the monitor's position up to info.Next to the drift detector.
func (r *Reader) monitorEventsToEnd(ctx context.Context, topic source.Topic, info source.Info, plan *feature.Plan, columns []string, sampler *sampler) error {
	d := &r.drift
	reader, err := merged.NewReader(ctx, topic, info, merged.ConfigToReproduceOrder(&tidemill.Spec{}, info.Schema, d.eventsSeen.Clone(), info.Next))
	if err != nil {
		return err
	}
	defer reader.Close()
	columns = slices.DeleteFunc(slices.Clone(columns), func(name string) bool { return !info.Schema.HasField(name) })
	for {
		all, _, err := reader.Next(ctx, mergedRows)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		b := SampleBatch(all, sampler.nextSampleRate(all.Rows.NumRows(), time.Now()))
		all.Rows.Release()
		rows := feature.DropRows(b.Rows, plan.Excluded(b.Rows))
		d.events.add(r, columns, "", info.Partitions, rows, nil)
		copy(d.eventsSeen, reader.Cut())
		rows.Release()
		b.Rows.Release()
	}
}

// resumeCut returns the cut nearest to seen within the rows that the topic holds, or the topic's end if seen is nil.
func resumeCut(seen tidemill.Cut, info *source.Info) tidemill.Cut {
	from := info.Next.Clone()
	if seen == nil {
		return from
	}
	for p := range from {
		from[p] = min(from[p], max(PartitionOffsetInCut(seen, p), PartitionOffsetInCut(info.First, p)))
	}
	return from
}
