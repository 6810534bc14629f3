package rows

import (
	"context"
	"errors"
	"io"
	"iter"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file computes the windowed columns of a job that reads its topic as one log. The rows of a key may lie in any partition,
// so the judge merges the partitions too, and then splits the rows by partition again for the gate.

// mergedRows is the number of rows whose windowed columns are computed at a time.
const mergedRows = 4096

// mergedReader reads a topic as one log and adds a job's windowed columns. It belongs to one goroutine.
type mergedReader struct {
	topic    source.Topic
	windows  *windowed.Plan
	follower *follow.WindowFollower
	pull     func() (follow.TopicBatch, error, bool) // returns the follower's next piece
	stop     func()
	from     tidemill.Cut // rows before this cut only fill the windows, and are not returned
	// waiting holds, by partition, the rows that the method take has read but not yet returned.
	waiting [][]tidemill.Batch
}

// needsMergedLog reports whether a job's windowed aggregates must be computed on the merged log. windows is nil if the job has
// none, or reads them from the topic.
func (r *Reader) needsMergedLog(s *tidemill.Spec, windows *windowed.Plan) bool {
	return windows != nil && s.Train.Lanes > 0 && r.Parts > 1
}

// openMerged starts to read the rows from a cut on, with the windowed aggregates of a job. If bounded is true, reading
// stops at the topic's current end, and otherwise when ctx ends. The caller closes the result.
func (r *Reader) openMerged(ctx context.Context, job string, s *tidemill.Spec, windows *windowed.Plan, from tidemill.Cut, bounded bool) (_ *mergedReader, err error) {
	w := &mergedReader{windows: windows, from: from, waiting: make([][]tidemill.Batch, len(from))}
	var info source.Info
	if w.topic, info, err = r.openTopic(ctx); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			w.topic.Close()
		}
	}()
	if w.follower, err = r.restoreWindows(ctx, follow.NewJobTopic(w.topic, info, s), job, windows, from); err != nil {
		return nil, err
	}
	var end tidemill.Cut
	if bounded {
		end = r.PadCutToPartitionCount(info.Next)
	}
	w.pull, w.stop = iter.Pull2(w.follower.Read(ctx, end, mergedRows))
	return w, nil
}

func (w *mergedReader) close() {
	w.stop()
	w.topic.Close()
	for _, rows := range w.waiting {
		Release(rows)
	}
}

// next returns the next rows by partition; there may be none. The caller releases them.
func (w *mergedReader) next() (out []tidemill.Batch, err error) {
	piece, err, more := w.pull()
	if !more {
		return nil, io.EOF
	}
	if err != nil {
		return nil, err
	}
	if w.from.Max(w.follower.Next).Rows() == w.from.Rows() {
		return nil, w.follower.Add(piece)
	}
	piece.Rows.Retain() // Follow releases the rows
	b, err := w.windows.Follow(w.follower.Pages[0], piece.Batch)
	if err != nil {
		return nil, err
	}
	defer b.Rows.Release()
	all, err := merged.Split(b, *piece.Span)
	for _, part := range all {
		if rng := (tidemill.Range{First: max(part.Range.First, w.from[part.Partition]), Next: part.Range.Next}); !rng.Empty() {
			out = append(out, part.Slice(rng))
		}
	}
	Release(all)
	return out, err
}

// readPartitionRange returns the rows in rng of a partition. The range must not lie before that of an earlier call. At the end of a
// bounded log, take returns only the rows that exist. The caller releases them.
func (w *mergedReader) readPartitionRange(p int, rng tidemill.Range) (out []tidemill.Batch, err error) {
	for w.follower.Next[p] < rng.Next {
		more, err := w.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		for _, b := range more {
			w.waiting[b.Partition] = append(w.waiting[b.Partition], b)
		}
	}
	for len(w.waiting[p]) > 0 {
		b := w.waiting[p][0]
		if b.Range.Overlaps(rng) {
			out = append(out, b.Slice(tidemill.Range{First: max(b.Range.First, rng.First), Next: min(b.Range.Next, rng.Next)}))
		}
		if b.Range.Next > rng.Next {
			break
		}
		b.Rows.Release()
		w.waiting[p] = w.waiting[p][1:]
	}
	w.from[p] = max(w.from[p], rng.Next)
	return out, nil
}

// mostMerged is the number of unwanted rows after which scanMerged skips the rest of its ranges. The few rows of a
// quiet partition may lie far apart in the merged log.
const mostMerged = 1 << 17

// scanMerged implements Reader.Scan for a job whose windowed aggregates are computed over all partitions, merged into
// one log.
func (r *Reader) scanMerged(ctx context.Context, over []tidemill.Range, from tidemill.Cut, f func(tidemill.Batch) error) error {
	to := from.Clone()
	for p, rng := range over[:min(len(over), len(to))] {
		to[p] = max(to[p], rng.Next)
	}
	if to.Rows() == from.Rows() {
		return nil
	}
	w, err := r.openMerged(ctx, r.Job, &r.Spec, r.windows, from, true)
	if err != nil {
		return err
	}
	defer w.close()
	for passed := int64(0); passed < mostMerged && to.Max(w.follower.Next).Rows() > w.follower.Next.Rows(); {
		pieces, err := w.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		for _, b := range pieces {
			rng := tidemill.Range{First: b.Range.First, Next: max(b.Range.First, min(b.Range.Next, to[b.Partition]))}
			passed += b.Range.Next - rng.Next
			if !rng.Empty() && err == nil {
				err = f(b.Slice(rng))
			}
		}
		Release(pieces)
		if err != nil {
			return err
		}
	}
	return nil
}
