package backup_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// Rows keep their append stamps through backup and restore, with or without a Write header, and also through a second
// backup of the restored stream.
func TestStampsSurvive(t *testing.T) {
	ctx, store := t.Context(), memblob.OpenBucket(nil)
	defer store.Close()
	c := open(t, t.TempDir(), store)
	c.add("", 1, 2)
	top, err := c.rows.Open(ctx, "t")
	must(t, err)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	b.Field(0).(*array.Int64Builder).AppendValues([]int64{3, 4, 5}, nil)
	rec := b.NewRecordBatch()
	defer rec.Release()
	w := source.Write{Time: 7, Of: 9, Index: []int32{0, 3, 8}}
	_, err = source.AppendWithWriteHeader(ctx, top, 0, rec, "", w)
	must(t, err)
	c.add("", 6, 7, 8)
	want := sourcetest.ReadWriteStamps(ctx, t, top, 0, 0, 10)
	if !slices.Equal(want[2:5], sourcetest.ExpectedWriteStamps(w)) {
		t.Fatalf("before the backup: %v", want)
	}
	for i := range 2 {
		to, dir := memblob.OpenBucket(nil), filepath.Join(t.TempDir(), "stream")
		defer to.Close()
		c.take(to)
		cut, err := backup.NewestAsOf(ctx, to, time.Time{})
		must(t, err)
		_, err = backup.Restore(ctx, to, cut, backup.RestoreTarget{Stream: dir, Store: store, Records: records})
		must(t, err)
		c = open(t, dir, store)
		top, err := c.rows.Open(ctx, "t")
		must(t, err)
		if got := sourcetest.ReadWriteStamps(ctx, t, top, 0, 0, 10); !slices.Equal(got, want) {
			t.Errorf("after restore %d: got %v, want %v", i+1, got, want)
		}
	}
}
