package topicctl

import (
	"context"
	"iter"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/source"
)

// Head passes the first n rows of a topic to the callback, each as a batch and an index into it. It takes one row from
// each partition in turn, which is the order in which the command produce distributes the rows of a file.
func (t *Topic) Head(ctx context.Context, n int, each func(rows arrow.RecordBatch, i int) error) error {
	info := t.Info
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	parts := make([]cursor, info.Partitions)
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
			rec, i, err := parts[p].next()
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

// cursor reads a partition row by row.
type cursor struct {
	pull func() (tidemill.Batch, error, bool)
	rec  arrow.RecordBatch
	at   int
}

// next returns the batch that holds the next row, and the row's index in it. The batch is nil at the end of the partition.
func (p *cursor) next() (arrow.RecordBatch, int, error) {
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
