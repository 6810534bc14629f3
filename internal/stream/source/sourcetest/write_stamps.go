package sourcetest

import (
	"context"
	"slices"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// ReadWriteStamps returns the stamps of a partition's rows from an offset to the end, read in batches of at most limit rows.
func ReadWriteStamps(ctx context.Context, t testing.TB, topic source.Topic, p int, offset int64, limit int) []source.WriteStamp {
	t.Helper()
	info, err := topic.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	r, err := topic.Reader(ctx, p, offset)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	stamper, ok := r.(source.WriteStampReader)
	if !ok {
		t.Fatalf("%T is not a source.Stamper", r)
	}
	var stamps []source.WriteStamp
	for r.Position() < info.Next[p] {
		b, err := r.Next(ctx, limit)
		if err != nil {
			t.Fatal(err)
		}
		before, n := len(stamps), int(b.Rows.NumRows())
		b.Rows.Release()
		stamps = stamper.AppendStamps(stamps)
		if len(stamps) != before+n || !slices.Equal(stamper.AppendStamps(nil), stamps[before:]) {
			t.Fatalf("batch %v has %d rows and %d stamps, or other stamps when asked again", b.Range, n, len(stamps)-before)
		}
	}
	return stamps
}

// ExpectedWriteStamps returns the stamps of rows that were appended with w.
func ExpectedWriteStamps(w source.Write) []source.WriteStamp {
	var stamps []source.WriteStamp
	for _, index := range w.Index {
		stamps = append(stamps, source.WriteStamp{Time: w.Time, Index: index, Of: w.Of})
	}
	return stamps
}

func (e *env) appendWithWriteHeader(t source.Topic, rec arrow.RecordBatch, key string, w source.Write) (tidemill.Range, error) {
	e.Helper()
	defer rec.Release()
	a, ok := t.(source.WriteHeaderAppender)
	if !ok {
		e.Fatalf("%T is not a source.WriteAppender", t)
	}
	return a.AppendWrite(e.ctx, 0, rec, key, w)
}

// testWriteStamps checks that a row has the same stamp wherever the reader begins and however batches are cut.
func testWriteStamps(e *env) {
	t := e.createTopic("t", 2)
	var want []source.WriteStamp
	for i, index := range [][]int32{{1, 5, 9, 13, 17}, {999}, nil, {0, 3, 4, 300, 301, 998}, {2, 7}, nil} {
		first, key := int64(len(want)), source.FormatAppendKey("in", int64(i+1))
		if index == nil {
			e.append(t, 0, first, 3, key)
			b, err := e.reader(t, 0, first).Next(e.ctx, 1)
			e.must(err)
			b.Rows.Release()
			want = append(want, slices.Repeat([]source.WriteStamp{{Time: b.Appended.UnixNano(), Of: source.AppendTime}}, 3)...)
			continue
		}
		w := source.Write{Time: int64(100 + i), Of: 1000, Index: index}
		want = append(want, ExpectedWriteStamps(w)...)
		for range 2 { // the second append repeats the key, so the rows keep the source.Write of the first
			r, err := e.appendWithWriteHeader(t, e.makeRows(baseSchema, first, len(index), 0), key, w)
			e.must(err)
			if r != (tidemill.Range{First: first, Next: int64(len(want))}) {
				e.Fatalf("append %d has the range %v", i, r)
			}
			w.Time++
		}
	}
	copies := []source.WriteStamp{{Time: 9, Index: 7, Of: source.Copied}, {Time: 3, Of: source.OwnTime}, {Time: 5, Of: source.AppendTime}}
	_, err := e.appendWithWriteHeader(t, e.makeRows(baseSchema, int64(len(want)), len(copies), 0), "", source.CopiedWrite(copies))
	e.must(err)
	want = append(want, copies...)
	_, err = e.appendWithWriteHeader(t, e.makeRows(baseSchema, 0, 2, 0), "", source.Write{Time: 1, Of: 2, Index: []int32{0}})
	e.assertErrorIs(err, tidemill.ErrInvalid)
	e.assertConsecutive(e.readIDs(e.reader(t, 0, 0), len(want), 4), 0)
	for _, offset := range []int64{0, 3, 7, 11} {
		for _, limit := range []int{1, 4, 100} {
			if got := ReadWriteStamps(e.ctx, e, t, 0, offset, limit); !slices.Equal(got, want[offset:]) {
				e.Fatalf("from offset %d in batches of %d: got %v, want %v", offset, limit, got, want[offset:])
			}
		}
	}
}

// testLargeAppendWithHeader checks that an append of almost the maximum size still succeeds if a source.Write is attached to it.
func testLargeAppendWithHeader(e *env) {
	const n = 112_000
	schema := arrow.NewSchema(baseSchema.Fields()[:1], nil)
	for _, c := range []struct {
		topic  string
		index  func(i int32) int32
		stored bool
	}{
		{"strided", func(i int32) int32 { return 3 * i }, true},
		{"keyed", func(i int32) int32 { return 3*i + i%2 }, false}, // this Write is too large for a header
	} {
		t, err := e.s.Create(e.ctx, c.topic, 1, schema)
		e.must(err)
		w := source.Write{Time: 1, Of: 3 * n}
		b := array.NewRecordBuilder(e.mem, schema)
		for i := range int32(n) {
			w.Index = append(w.Index, c.index(i))
			b.Field(0).(*array.Int64Builder).Append(int64(i))
		}
		_, err = e.appendWithWriteHeader(t, b.NewRecordBatch(), "", w)
		b.Release()
		e.must(err)
		got := ReadWriteStamps(e.ctx, e, t, 0, 0, 50_000)
		if len(got) != n || c.stored && !slices.Equal(got, ExpectedWriteStamps(w)) || !c.stored && got[0].Of != source.AppendTime {
			e.Fatalf("%s: %d stamps, the first of them %v", c.topic, len(got), got[0])
		}
	}
}
