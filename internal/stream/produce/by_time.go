package produce

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Parts of a folder
//
// produce --time mixes the rows of many parts in one append, so no key can stand for a part. It sorts the table's rows, and the hashes of
// the topic's rows, by time in temporary files, and appends the difference. Memory grows only with the rows that share one time. An
// interrupted run needs no other record. All such appends have the prefix by-time, so that a concurrent run is noticed.
//
// Rejected:
//   - A key for each group of parts whose times overlap. One late row joins two groups, and both would be appended again.
//   - Appending only rows after the newest time. Late rows would be lost.

// byTimePrefix is the key prefix of all rows that RunByTime appends without an ID. In place of a checksum, its marks hold the index of the
// time column in the topic.
const byTimePrefix = "by-time"

// SortedRows supplies the rows of RunByTime.
type SortedRows interface {
	// Sort reads the table, and passes its malformed rows to bad. It leaves out the rows that the topic holds before the offsets in info, and
	// returns their number. topic is nil if all rows are wanted.
	Sort(ctx context.Context, topic source.Topic, info source.Info, bad func(name string, b file.BadRow) error) (there int64, err error)
	// Next returns the next rows in time order with a hash of each, or io.EOF. The rows need no Release.
	Next() (rec arrow.RecordBatch, hashes []uint64, err error)
}

// RunByTime is like Run, but appends the rows of the settled cfg.Table in the order of a column. Sorting mixes the files, so they cannot be
// recognized as in Run. Without cfg.ID, the rows are compared with the topic's instead, and the run fails with tidemill.ErrConflict if another
// one appends meanwhile. With an ID, all sorted rows are one input.
func RunByTime(ctx context.Context, stream source.Stream, cfg Config, column string, sorted SortedRows) (Result, error) {
	res := Result{Topic: cfg.Topic}
	if err := cfg.validate(); err != nil {
		return res, err
	}
	r, err := startRun(ctx, stream, cfg, &res)
	if err != nil {
		return res, err
	}
	defer r.closeTopic()
	r.in, r.sums, r.cfg.IsCompared, r.cfg.IsAtHand = &input{pipe: true, hashed: cfg.ID == ""}, true, true, true
	var compared source.Topic
	var marksBefore int64
	if cfg.ID == "" && !r.wasEmpty {
		if marksBefore, err = r.readMarksByTime(ctx); err == nil {
			err = r.refreshTopicInfo(ctx) // the offsets must cover the marks
		}
		if err != nil {
			return res, err
		}
		compared, r.from = r.topic, nil
	}
	res.Skipped, err = sorted.Sort(ctx, compared, r.info, func(name string, b file.BadRow) error {
		r.in.name = name
		return r.handleBadRow(b)
	})
	if err != nil {
		return res, err
	}
	if err := r.ensureTopic(ctx, cfg.Table.Schema()); err != nil {
		return res, err
	}
	r.in.name = "the sorted table"
	chunks := &sortedChunks{from: sorted, schema: cfg.Table.Schema()}
	if cfg.ID != "" {
		_, err = r.findStoredProgress(ctx, cfg.ID+"/"+byTimePrefix)
	} else {
		chunks.constantSum = new(uint64(r.info.Schema.FieldIndices(column)[0]))
		err = r.continueByTime(ctx, marksBefore)
		chunks.next, r.seen = r.furthestAppendedInputRow(), r.furthestAppendedInputRow()
	}
	if err == nil {
		err = r.appendChunks(ctx, chunks, true)
	}
	return res, err
}

// readMarksByTime reads the marks of the earlier runs of RunByTime into r.from. It returns their sum, which rises with each append.
func (r *runner) readMarksByTime(ctx context.Context) (sum int64, err error) {
	r.in.prefix, r.wasEmpty = byTimePrefix, false
	_, err = r.readProgressMarks(ctx, r.info.Partitions)
	for _, m := range r.from {
		sum += m.row
	}
	return sum, err
}

// continueByTime makes the appends follow those of the earlier runs. before is from readMarksByTime, before the rows were compared.
func (r *runner) continueByTime(ctx context.Context, before int64) error {
	conflict := fmt.Errorf("another command is loading topic %q; run this one again when that has ended: %w", r.cfg.Topic, tidemill.ErrConflict)
	r.checkMark = func(progressMark) error { return conflict }
	now, err := r.readMarksByTime(ctx)
	if err == nil && now != before {
		return conflict
	}
	return err
}

// TimeColumn returns the column by which RunByTime has last loaded a topic, or "".
func TimeColumn(ctx context.Context, topic source.Topic, info source.Info) (string, error) {
	for p := range info.Partitions {
		key, err := topic.LastKey(ctx, p, byTimePrefix)
		if err != nil {
			return "", err
		}
		if _, number, err := source.SplitAppendKey(key); err == nil && int(number&(1<<sumBits-1)) < info.Schema.NumFields() {
			return info.Schema.Field(int(number & (1<<sumBits - 1))).Name, nil
		}
	}
	return "", nil
}

// sortedChunks adapts SortedRows to file.Rows.
type sortedChunks struct {
	from        SortedRows
	schema      *arrow.Schema
	next        int64   // the index of the next row
	constantSum *uint64 // the checksum of every row; nil if it is a running hash of the rows
	sum         uint64  // the running hash

	rest   arrow.RecordBatch // rows that were read and not returned yet; may be nil
	hashes []uint64          // the hashes of rest
}

func (s *sortedChunks) Schema() *arrow.Schema { return s.schema }
func (s *sortedChunks) Close() error          { return nil }

func (s *sortedChunks) Next(most int) (c file.Chunk, err error) {
	c.First = s.next
	var pieces []arrow.RecordBatch
	defer func() { rows.ReleaseAll(pieces) }()
	for len(c.Sums) < most {
		if len(s.hashes) == 0 {
			if s.rest, s.hashes, err = s.from.Next(); err == io.EOF && len(pieces) > 0 {
				break
			} else if err != nil {
				return c, err
			}
		}
		n, at := min(len(s.hashes), most-len(c.Sums)), s.rest.NumRows()-int64(len(s.hashes))
		pieces = append(pieces, s.rest.NewSlice(at, at+int64(n)))
		for _, h := range s.hashes[:n] {
			s.sum = s.sum*0x9e3779b97f4a7c15 + h
			c.Sums = append(c.Sums, *cmp.Or(s.constantSum, &s.sum))
		}
		s.hashes = s.hashes[n:]
	}
	s.next += int64(len(c.Sums))
	c.Rows, err = rows.Concat(pieces, nil)
	return c, err
}
