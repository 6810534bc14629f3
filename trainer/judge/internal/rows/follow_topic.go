package rows

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// ErrDropped means that retention has dropped rows that Follow was asked to read. Reader.First then holds the topic's
// new beginning.
var ErrDropped = errors.New("retention has dropped rows that the gate needs; candidates are tested on the later rows")

// ErrReleased means that a gate needs rows that were read and released, as it may after a rollback. The topic still has them.
var ErrReleased = errors.New("the gate needs earlier rows again")

// RowsNeededByGate describes the rows that a gate needs at the moment.
type RowsNeededByGate struct {
	Wanted  bool         // the gate needs rows, so the topic must be read
	From    tidemill.Cut // cut at which Follow starts
	Lenient bool         // if rows after From were dropped, Follow starts later instead of failing
	Retain  tidemill.Cut // the stream must retain the rows from this cut on
	Full    bool         // the gate accepts no further batch for now
	Soon    bool         // some work depends on the time, so the caller must poll soon even without new rows or versions
	// Watched is the newest version of the model's job if the gate still needs rows after all versions are decided.
	// Otherwise it is 0.
	Watched int64
}

// followState is the state of the continuous reading that Reader.Follow starts.
type followState struct {
	begin    tidemill.Cut
	position tidemill.Cut        // Take has returned the rows before this cut
	pages    []*windowed.Pages   // window state, indexed by partition; nil if there are no windowed aggregates or the batches already have them
	read     chan tidemill.Batch // from the readers to the burstEndFinder
	batches  chan tidemill.Batch // from there to the judge
	failed   chan error
	stop     context.CancelFunc
	readers  sync.WaitGroup
}

// Follow starts to read all partitions from d.From, until ctx ends or Stop is called. The rows arrive on BatchAndErrorChannels.
func (r *Reader) Follow(ctx context.Context, d RowsNeededByGate) error {
	topic, info, err := r.openTopic(ctx)
	if err != nil {
		return err
	}
	first := r.PadCutToPartitionCount(info.First)
	if !d.Lenient && !CutCovers(d.From, first) {
		topic.Close()
		r.First = first
		return ErrDropped
	}
	from := d.From.Max(first)
	t := &followState{begin: from, position: from.Clone(), read: make(chan tidemill.Batch), batches: make(chan tidemill.Batch), failed: make(chan error)}
	ctx, t.stop = context.WithCancel(ctx)
	if r.needsMergedLog(&r.Spec, r.windows) {
		topic.Close()
		err = r.followMerged(ctx, t)
	} else {
		err = r.followPartitions(ctx, t, topic, info)
	}
	if err != nil {
		t.stop()
		t.readers.Wait()
		return err
	}
	read := t.read
	if block, wait := int64(r.Spec.LossBlock()), r.Spec.Train.SmallBatchWait(); block > 1 && !r.Spec.Train.UntilEnd {
		read = make(chan tidemill.Batch)
		t.readers.Go(func() { gatherBlocks(ctx, t.read, read, block, wait) })
	}
	t.readers.Go(func() { r.bursts.forward(ctx, read, t.batches) })
	r.startUnlabelledDriftMonitor(ctx, &t.readers)
	r.tail = t
	return nil
}

// followPartitions starts a goroutine for each partition. It closes topic when they have ended.
func (r *Reader) followPartitions(ctx context.Context, t *followState, topic source.Topic, info source.Info) (err error) {
	var partitions sync.WaitGroup
	defer t.readers.Go(func() {
		partitions.Wait()
		topic.Close()
	})
	start, pages, err := r.restoreOwnJobWindows(ctx, topic, info, t.begin)
	if err != nil {
		return err
	}
	t.position, t.pages = start.Clone(), pages
	for p, offset := range start {
		reader, err := topic.Reader(ctx, p, offset)
		if err != nil {
			return err
		}
		partitions.Go(func() {
			defer reader.Close()
			t.sendBatches(ctx, fmt.Sprint("partition ", p), func() ([]tidemill.Batch, error) {
				b, err := reader.Next(ctx, r.cfg.Batch)
				return []tidemill.Batch{b}, err
			})
		})
	}
	return nil
}

func (r *Reader) followMerged(ctx context.Context, t *followState) error {
	m, err := r.openMerged(ctx, r.Job, &r.Spec, r.windows, t.begin.Clone(), false)
	if err != nil {
		return err
	}
	t.readers.Go(func() {
		defer m.close()
		t.sendBatches(ctx, "the merged partitions", m.next)
	})
	return nil
}

// sendBatches sends the batches that next returns until it fails or ctx ends.
func (t *followState) sendBatches(ctx context.Context, name string, next func() ([]tidemill.Batch, error)) {
	for {
		batches, err := next()
		if err != nil {
			select {
			case t.failed <- fmt.Errorf("read %s: %w", name, err):
			case <-ctx.Done():
			}
			return
		}
		for i, b := range batches {
			select {
			case t.read <- b:
			case <-ctx.Done():
				Release(batches[i:])
				return
			}
		}
	}
}

// Stop ends Follow and waits for its goroutines.
func (r *Reader) Stop() {
	if r.tail != nil {
		r.tail.stop()
		r.tail.readers.Wait()
		r.tail = nil
	}
}

// IsFollowingTopic reports whether Follow was called since the last Stop.
func (r *Reader) IsFollowingTopic() bool { return r.tail != nil }

// BatchAndErrorChannels returns the channels of rows and of read errors. Both are nil unless the reader is IsFollowingTopic. Pass each batch to Take, or
// release it.
func (r *Reader) BatchAndErrorChannels() (<-chan tidemill.Batch, <-chan error) {
	if r.tail == nil {
		return nil, nil
	}
	return r.tail.batches, r.tail.failed
}

// Take adds the job's windowed columns to a batch from BatchAndErrorChannels, and advances the read position.
func (r *Reader) Take(b tidemill.Batch) (tidemill.Batch, error) {
	t := r.tail
	t.position[b.Partition] = b.Range.Next
	if t.pages == nil {
		return b, nil
	}
	return r.windows.Follow(t.pages[b.Partition], b)
}

// PartitionAtEnd reports whether partition p has been read up to Reader.End, the topic's end after the job's last version.
func (r *Reader) PartitionAtEnd(p int) bool {
	return r.End != nil && r.tail.position[p] >= PartitionOffsetInCut(r.End, p)
}

// AtEnd reports whether all partitions have been read up to Reader.End, the topic's end after the job's last version.
func (r *Reader) AtEnd() bool { return r.End != nil && CutCovers(r.tail.position, r.End) }

// Followed returns the number of rows from the offsets at which Reader.Follow started up to Reader.End.
func (r *Reader) Followed() int64 {
	if r.tail == nil {
		return 0
	}
	return max(0, r.End.Rows()-r.tail.begin.Rows())
}
