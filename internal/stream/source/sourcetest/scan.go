package sourcetest

import (
	"context"
	"iter"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// offsetGapTopic presents row i of a topic at offset i×stride. With a stride above 1 it has gaps, like a compacted Kafka
// topic. Only its method Reader translates offsets.
type offsetGapTopic struct {
	source.Topic
	stride int64
	open   int // number of readers that have not been closed
}

func (t *offsetGapTopic) Reader(ctx context.Context, p int, offset int64) (source.Reader, error) {
	r, err := t.Topic.Reader(ctx, p, (offset+t.stride-1)/t.stride)
	if err != nil {
		return nil, err
	}
	t.open++
	return &offsetGapReader{Reader: r, t: t, pos: offset}, nil
}

type offsetGapReader struct {
	source.Reader
	t   *offsetGapTopic
	pos int64
}

func (r *offsetGapReader) Next(ctx context.Context, most int) (tidemill.Batch, error) {
	b, err := r.Reader.Next(ctx, most)
	if err != nil {
		return b, err
	}
	if r.t.stride > 1 {
		for row := b.Range.First; row < b.Range.Next; row++ {
			b.Offsets = append(b.Offsets, row*r.t.stride)
		}
	}
	b.Range = tidemill.Range{First: r.pos, Next: b.Range.Next * r.t.stride}
	r.pos = b.Range.Next
	return b, nil
}

func (r *offsetGapReader) Position() int64 { return r.pos }

func (r *offsetGapReader) Close() error {
	r.t.open--
	return r.Reader.Close()
}

// newOffsetGapTopic returns a topic with the ids 0 to 19 in partition 1, appended in two halves.
func (e *env) newOffsetGapTopic(name string, stride int64) *offsetGapTopic {
	t := &offsetGapTopic{Topic: e.createTopic(name, 2), stride: stride}
	e.append(t, 1, 0, 10, "")
	e.append(t, 1, 10, 10, "")
	e.Cleanup(func() {
		if t.open != 0 {
			e.Errorf("%d readers of topic %s are still open", t.open, name)
		}
	})
	return t
}

// scanIDs returns the ids in a scan of t that begins at the offset first, and the offset at which the scan ends. It
// checks that the batches follow each other, and that each has at most the given number of rows.
func (e *env) scanIDs(t *offsetGapTopic, batches iter.Seq2[tidemill.Batch, error], first int64, most int) (ids []int64, next int64) {
	e.Helper()
	next = first
	for b, err := range batches {
		e.must(err)
		if b.Range.First != next || b.Range.Empty() || b.Rows.NumRows() > int64(most) {
			e.Fatalf("batch %v of %d rows at offset %d, limit %d", b.Range, b.Rows.NumRows(), next, most)
		}
		for i, id := range e.verifyRowValues(b.Rows) {
			if b.Offset(i) != id*t.stride {
				e.Fatalf("id %d is at offset %d", id, b.Offset(i))
			}
			ids = append(ids, id)
		}
		next = b.Range.Next
	}
	return ids, next
}

// testScan checks that a scan covers exactly its range, with and without gaps.
func testScan(e *env) {
	dense, sparse := e.newOffsetGapTopic("dense", 1), e.newOffsetGapTopic("sparse", 10)
	for _, c := range []struct {
		name        string
		t           *offsetGapTopic
		first, next int64
		id, rows    int64 // first id and number of the rows in the range
	}{
		{"everything", dense, 0, 20, 0, 20},
		{"ends inside an append", dense, 3, 14, 3, 11},
		{"empty", dense, 5, 5, 0, 0},
		{"empty and beyond the end", dense, 99, 99, 0, 0},
		{"everything with gaps", sparse, 0, 200, 0, 20},
		{"ends at a row", sparse, 30, 140, 3, 11},
		{"begins and ends inside gaps", sparse, 25, 135, 3, 11},
		{"lies inside a gap", sparse, 42, 48, 0, 0},
	} {
		for _, most := range []int{3, 100} {
			rng := tidemill.Range{First: c.first, Next: c.next}
			ids, next := e.scanIDs(c.t, source.Scan(e.ctx, c.t, 1, rng, most), c.first, most)
			if int64(len(ids)) != c.rows || next != c.next {
				e.Fatalf("%s: %v in batches of %d has the ids %v and ends at %d", c.name, rng, most, ids, next)
			}
			e.assertConsecutive(ids, c.id)
		}
	}
}

// testScanHead checks that a sample may pass its first offsets, but not the end of its range.
func testScanHead(e *env) {
	dense, sparse := e.newOffsetGapTopic("dense", 1), e.newOffsetGapTopic("sparse", 10)
	for _, c := range []struct {
		t           *offsetGapTopic
		first, next int64
		want        []int64
	}{
		{dense, 8, 20, []int64{8, 9, 10, 11}},
		{dense, 8, 10, []int64{8, 9}},
		{dense, 8, 2, nil},
		{sparse, 11, 200, []int64{2, 3, 4, 5}},
		{sparse, 11, 35, []int64{2, 3}},
	} {
		rng := tidemill.Range{First: c.first, Next: c.next}
		ids, _ := e.scanIDs(c.t, source.ScanFirstRows(e.ctx, c.t, 1, rng, 4, 100), c.first, 4)
		if !slices.Equal(ids, c.want) {
			e.Fatalf("the head of %v with stride %d has the ids %v, want %v", rng, c.t.stride, ids, c.want)
		}
	}
}

// testScanEndsEarly checks that a scan releases its batch and closes its reader however it ends.
func testScanEndsEarly(e *env) {
	t := e.newOffsetGapTopic("t", 10)
	var kept tidemill.Batch
	for b, err := range source.Scan(e.ctx, t, 1, tidemill.Range{Next: 200}, 4) {
		e.must(err)
		b.Rows.Retain()
		kept = b
		break
	}
	if ids := e.verifyRowValues(kept.Rows); !slices.Equal(ids, []int64{0, 1, 2, 3}) {
		e.Fatalf("the retained batch has the ids %v", ids)
	}
	kept.Rows.Release()

	ctx, cancel := context.WithCancel(e.ctx)
	defer cancel()
	var errs []error
	for b, err := range source.Scan(ctx, t, 1, tidemill.Range{Next: 300}, 100) {
		if err != nil {
			errs = append(errs, err)
		} else if b.Range.Next == 200 { // the scan would now wait for more rows
			cancel()
		}
	}
	for _, err := range source.Scan(e.ctx, t, 1, tidemill.Range{First: 300, Next: 400}, 100) {
		errs = append(errs, err)
	}
	if len(errs) != 2 {
		e.Fatalf("a cancelled scan and one that begins beyond the end returned %v, want one error each", errs)
	}
	e.assertErrorIs(errs[0], context.Canceled)
	e.assertErrorIs(errs[1], tidemill.ErrInvalid)
}
