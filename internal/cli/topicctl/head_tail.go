package topicctl

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Head passes the first n rows of a topic to the callback, each as a batch and an index into it. It takes one row from
// each partition in turn, which is the order in which the command produce distributes the rows of a file.
func (t *Topic) Head(ctx context.Context, n int, each func(rows arrow.RecordBatch, i int) error) error {
	info := t.Info
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	parts := make([]partitionCursor, info.Partitions)
	for p := range parts {
		pull, stop := iter.Pull2(source.Scan(ctx, t.topic, p, tidemill.Range{First: info.First[p], Next: info.Next[p]}, n))
		defer stop()
		parts[p].pull = pull
	}

	for left, more := n, true; left > 0 && more; {
		more = false
		for p := range parts {
			if left == 0 {
				break
			}
			rec, i, err := parts[p].nextRow()
			if err != nil {
				return err
			}
			if rec == nil {
				continue
			}
			left, more = left-1, true
			if err := each(rec, i); err != nil {
				return err
			}
		}
	}
	return nil
}

// partitionCursor reads a partition row by row.
type partitionCursor struct {
	pull func() (tidemill.Batch, error, bool)
	rec  arrow.RecordBatch
	at   int
}

// nextRow returns the batch that holds the next row, and the row's index in it. The batch is nil at the end of the partition.
func (p *partitionCursor) nextRow() (arrow.RecordBatch, int, error) {
	for p.rec == nil || p.at >= int(p.rec.NumRows()) {
		b, err, ok := p.pull()
		if !ok || err != nil {
			p.rec = nil // the scan has released it
			return nil, 0, err
		}
		p.rec, p.at = b.Rows, 0
	}
	p.at++
	return p.rec, p.at - 1, nil
}

// Tail is like Head for the last n rows, the newest last. It takes one row from each partition in turn, from their ends.
func (t *Topic) Tail(ctx context.Context, n int, each func(rows arrow.RecordBatch, i int) error) error {
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	var all []tailRow
	defer func() {
		for _, row := range all {
			row.batch.Release()
		}
	}()
	for p := range t.Info.Partitions {
		last, err := t.lastRows(ctx, p, n)
		all = append(all, last...)
		if err != nil {
			return err
		}
		// A longer partition has had its turn more recently.
		slices.SortStableFunc(all, func(a, b tailRow) int {
			return cmp.Or(cmp.Compare(b.fromEnd, a.fromEnd), cmp.Compare(a.offset, b.offset))
		})
		all = keepLastRows(all, n)
	}
	for _, row := range all {
		if err := each(row.batch, row.index); err != nil {
			return err
		}
	}
	return nil
}

// tailRow is one of a partition's last rows. It holds a reference to its batch.
type tailRow struct {
	batch          arrow.RecordBatch
	index, fromEnd int
	offset         int64
}

// keepLastRows returns the last n rows, and releases the others.
func keepLastRows(rows []tailRow, n int) []tailRow {
	surplus := max(0, len(rows)-n)
	for _, row := range rows[:surplus] {
		row.batch.Release()
	}
	return rows[surplus:]
}

// lastRows returns the last n rows of a partition. It reads ever longer ranges backwards, because an offset need not hold a row.
func (t *Topic) lastRows(ctx context.Context, partition, n int) (last []tailRow, err error) {
	first, next := t.Info.First[partition], t.Info.Next[partition]
	for span := int64(n); len(last) < n && next > first; span *= 2 {
		from := max(first, next-span)
		var earlier []tailRow
		for b, err := range source.Scan(ctx, t.topic, partition, tidemill.Range{First: from, Next: next}, n) {
			if err != nil {
				return append(earlier, last...), err
			}
			for i := range int(b.Rows.NumRows()) {
				b.Rows.Retain()
				earlier = append(earlier, tailRow{batch: b.Rows, index: i, offset: b.Offset(i)})
			}
			earlier = keepLastRows(earlier, n-len(last))
		}
		last, next = append(earlier, last...), from
	}
	for i := range last {
		last[i].fromEnd = len(last) - i
	}
	return last, nil
}
