package nats_test

import (
	"os"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// After a stream and its copy have diverged, the rows that only the copy has are found and copied back once. Rows that
// were appended to both do not count as missing.
func TestApart(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	b, err := broker.Start(broker.Config{Dir: dir})
	if err != nil {
		t.Fatal(err)
	}
	ctx := within(t, time.Minute)
	add := func(s *nats.Stream, topic, key string, v ...int64) {
		t.Helper()
		top, err := s.Create(ctx, topic, 2, idSchema)
		if err == nil {
			_, err = top.Append(ctx, 1, ids(v...), key)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s := stream(t, connect(t, b), nats.Config{})
	for i := range int64(20) {
		add(s, "both", "day1/"+string(rune('1'+i%9)), i)
		add(s, "both", "", 100+i)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	own, other := start(t, broker.Config{Dir: dir}), start(t, broker.Config{Dir: copied})
	s, c := stream(t, connect(t, own), nats.Config{}), stream(t, connect(t, other), nats.Config{})
	if all, err := c.RowsMissingFrom(ctx, s); err != nil || len(all) != 0 {
		t.Fatalf("of equal copies: %+v %v", all, err)
	}
	add(s, "both", "day2/1", 1000) // this input is appended to both streams
	add(c, "both", "day3/1", 3000, 3001)
	add(c, "both", "day2/1", 1000)
	add(c, "both", "", 4000)
	add(c, "only", "day4/7", 5000)
	add(c, "both.dead", "1/0", 1)
	add(c, "scored", "pipe:scored:1/0/5", 1)
	all, err := c.RowsMissingFrom(ctx, s)
	if err != nil || len(all) != 2 {
		t.Fatalf("%+v %v", all, err)
	}
	if a := all[0]; a.Topic != "both" || a.Partition != 1 || a.Rows != 3 || !slices.Equal(a.Inputs, []string{"day3"}) || len(a.Offsets) != 2 {
		t.Errorf("%+v", a)
	}
	if a := all[1]; a.Topic != "only" || a.Rows != 1 {
		t.Errorf("%+v", a)
	}
	for i, want := range []int64{4, 0} {
		if n, err := c.CopyMissingRows(ctx, s); err != nil || n != want {
			t.Fatalf("time %d: %d rows brought, %v", i, n, err)
		}
	}
	top, err := s.Open(ctx, "both")
	if err != nil {
		t.Fatal(err)
	}
	info, err := top.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[int64]int{}
	for batch, err := range source.Scan(ctx, top, 1, tidemill.Range{First: info.First[1], Next: info.Next[1]}, 100) {
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range values(batch) {
			seen[v]++
		}
	}
	for _, v := range []int64{1000, 3000, 3001, 4000} {
		if seen[v] != 1 {
			t.Errorf("row %d is there %d times", v, seen[v])
		}
	}
}

func values(b tidemill.Batch) []int64 {
	return b.Rows.Column(0).(interface{ Int64Values() []int64 }).Int64Values()
}
