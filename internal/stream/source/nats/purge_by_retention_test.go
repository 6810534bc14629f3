package nats_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// fill appends rows to a new topic until the stream refuses, and returns the offset after the last.
func fill(t *testing.T, s *nats.Stream, name string) int64 {
	t.Helper()
	top, err := s.Create(t.Context(), name, 1, ids(0).Schema())
	if err != nil {
		t.Fatal(err)
	}
	block := ids(make([]int64, 8000)...)
	for i := 1; ; i++ {
		r, err := top.Append(t.Context(), 0, block, fmt.Sprintf("fill/%d", i))
		if errors.Is(err, tidemill.ErrFull) {
			in, err := top.Info(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return in.Next[0]
		}
		if err != nil || i > 10000 {
			t.Fatal(r, err)
		}
	}
}

// Rows that no job has read are kept. Rows that a finished job has read are dropped when space is needed, and other
// topics can use that space.
func TestRelieve(t *testing.T) {
	b := start(t, broker.Config{MaxStore: 4 << 20})
	s := stream(t, connect(t, b), nats.Config{})
	next := fill(t, s, "old")
	if n, err := s.DropRowsToFreeSpace(t.Context(), 2<<20, false); n != 0 || err != nil {
		t.Fatalf("%d bytes went that no job had read: %v", n, err)
	}
	if _, err := s.Create(t.Context(), "new", 1, ids(0).Schema()); !errors.Is(err, tidemill.ErrFull) {
		t.Fatalf("a topic beyond the store's limit: %v", err)
	}
	old, err := s.Open(t.Context(), "old")
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(readRange(t, old, "job", 0, next/2), old.Retain(t.Context(), "job", nil)); err != nil {
		t.Fatal(err)
	}
	n, err := s.DropRowsToFreeSpace(t.Context(), 1<<20, false)
	if err != nil || n < 1<<20 || n > 3<<20/2 {
		t.Fatalf("%d bytes went: %v", n, err)
	}
	if n, err = s.DropRowsToFreeSpace(t.Context(), 4<<20, false); err != nil || n == 0 {
		t.Fatalf("%d bytes went: %v", n, err)
	}
	in, err := old.Info(t.Context())
	if err != nil || in.First[0] > next/2 || in.First[0] < next/2-8000 || in.Next[0] != next {
		t.Fatalf("held [%d,%d) where half of %d had been read: %v", in.First[0], in.Next[0], next, err)
	}
	// The space that the topic had reserved is now available to other topics.
	if _, err := s.ReleaseReservedBytes(t.Context(), 1<<40, func(string) int64 { return 0 }); err != nil {
		t.Fatal(err)
	}
	other, err := s.Create(t.Context(), "new", 1, ids(0).Schema())
	if err != nil {
		t.Fatal(err)
	}
	for i := range 10 {
		if _, err := other.Append(t.Context(), 0, ids(make([]int64, 8000)...), ""); err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
	}
}

// The error for a full stream names the largest topic and a remedy. A retention policy set by the operator allows its
// oldest unread rows to be dropped.
func TestUnreadRows(t *testing.T) {
	s := stream(t, connect(t, start(t, broker.Config{MaxStore: 4 << 20})), nats.Config{})
	next := fill(t, s, "old")
	old, err := s.Open(t.Context(), "old")
	if err != nil {
		t.Fatal(err)
	}
	block := ids(make([]int64, 8000)...)
	_, err = old.Append(t.Context(), 0, block, "")
	for _, want := range []string{"topic old", "no job has read them", "tidemill topic old --keep room", "tidemill delete topic old"} {
		if !errors.Is(err, tidemill.ErrFull) || !strings.Contains(err.Error(), want) {
			t.Fatalf("%v; it lacks %q", err, want)
		}
	}
	parts, err := s.Use(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	// the end stored in the bucket may lag behind the log
	if all := diskspace.UsageByTopic(parts); len(all) != 1 || all[0].Topic != "old" || all[0].Stay != all[0].Bytes || all[0].Rows <= 0 || all[0].Rows > next {
		t.Fatalf("%+v", all)
	}
	if parts, err = s.Use(t.Context(), 5<<20); err != nil || len(parts) != 0 {
		t.Fatalf("topics of 5 MiB: %+v %v", parts, err)
	}
	if err := s.SetKeep(t.Context(), "old", source.Keep{Room: true}); err != nil {
		t.Fatal(err)
	}
	if n, err := s.DropRowsToFreeSpace(t.Context(), 1<<20, false); err != nil || n < 1<<20 || n > 3<<20/2 {
		t.Fatalf("%d bytes went: %v", n, err)
	}
	// The topic's own producer frees space as it appends, and a new job holds the remaining rows.
	for i := range 100 {
		if _, err := old.Append(t.Context(), 0, block, ""); err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
	}
	in, err := old.Info(t.Context())
	if err != nil || in.First[0] == 0 {
		t.Fatalf("%+v %v", in, err)
	}
	if err := old.Retain(t.Context(), "job", in.First); err != nil {
		t.Fatal(err)
	}
	if n, err := s.DropRowsToFreeSpace(t.Context(), 1<<20, false); err != nil || n != 0 {
		t.Fatalf("%d bytes went that a job needs: %v", n, err)
	}
}

// A stream that restarts with a limit below its size refuses appends, and drops the rows that no job needs.
func TestSmallerLimit(t *testing.T) {
	dir := t.TempDir()
	b := start(t, broker.Config{Dir: dir, MaxStore: 8 << 20})
	s := stream(t, connect(t, b), nats.Config{})
	next := fill(t, s, "t")
	if err := errors.Join(s.Close(), b.Close()); err != nil {
		t.Fatal(err)
	}
	b = start(t, broker.Config{Dir: dir, MaxStore: 2 << 20})
	s = stream(t, connect(t, b), nats.Config{})
	top, err := s.Open(t.Context(), "t")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := top.Append(t.Context(), 0, ids(make([]int64, 8000)...), ""); !errors.Is(err, tidemill.ErrFull) {
		t.Fatalf("an append beyond the limit: %v", err)
	}
	if err := readRange(t, top, "job", 0, next); err != nil {
		t.Fatal(err)
	}
	if n, err := s.DropRowsToFreeSpace(t.Context(), 7<<20, false); err != nil || n < 6<<20 {
		t.Fatalf("%d bytes went: %v", n, err)
	}
	if _, err := top.Append(t.Context(), 0, ids(1, 2, 3), ""); err != nil {
		t.Fatal(err)
	}
}

func TestKeep(t *testing.T) {
	s := stream(t, connect(t, start(t, broker.Config{})), nats.Config{})
	top, err := s.Create(t.Context(), "t", 2, ids(0).Schema())
	if err != nil {
		t.Fatal(err)
	}
	for i := range 40 {
		if _, err := top.Append(t.Context(), i%2, ids(make([]int64, 8000)...), ""); err != nil {
			t.Fatal(err)
		}
	}
	first := func() tidemill.Cut {
		t.Helper()
		if err := s.DropExpiredRows(t.Context(), time.Now()); err != nil {
			t.Fatal(err)
		}
		in, err := top.Info(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return in.First
	}
	if got := first(); got[0] != 0 {
		t.Fatalf("a topic that keeps all begins at %v", got)
	}
	// Rows that a live job needs are kept regardless of the retention policy.
	if err := errors.Join(top.Retain(t.Context(), "job", tidemill.Cut{16000, 0}), s.SetKeep(t.Context(), "t", source.Keep{Bytes: 1 << 20})); err != nil {
		t.Fatal(err)
	}
	if got := first(); got[0] != 16000 || got[1] != 0 {
		t.Fatalf("begins at %v while a job needs 16000 and 0", got)
	}
	if err := top.Retain(t.Context(), "job", nil); err != nil {
		t.Fatal(err)
	}
	if got := first(); got[0] < 80000 || got[1] < 80000 || got[0] > 120000 {
		t.Fatalf("begins at %v where it keeps 1 MiB of 2.5", got)
	}
	if err := s.SetKeep(t.Context(), "t", source.Keep{Age: time.Nanosecond}); err != nil {
		t.Fatal(err)
	}
	if got := first(); got[0] != 152000 || got[1] != 152000 {
		t.Fatalf("begins at %v where all but the last message is too old", got)
	}
	if k, err := s.Keep(t.Context(), "t"); err != nil || k.Age != time.Nanosecond {
		t.Fatalf("%+v %v", k, err)
	}
	if err := s.SetKeep(t.Context(), "none", source.Keep{}); !errors.Is(err, tidemill.ErrNotFound) {
		t.Fatalf("a topic that is not there: %v", err)
	}
}

// If other programs fill the disk, topics have less space than they reserved. They release the excess and cannot grow
// beyond the available space.
func TestSettleBelowABound(t *testing.T) {
	b := start(t, broker.Config{MaxStore: 64 << 20})
	s := stream(t, connect(t, b), nats.Config{})
	top, err := s.Create(t.Context(), "rows", 2, ids(0).Schema())
	if err != nil {
		t.Fatal(err)
	}
	block := ids(make([]int64, 8000)...)
	reserved := func() int64 {
		use, err := b.Use()
		if err != nil {
			t.Fatal(err)
		}
		return use.Reserved
	}
	const most = 2 << 20
	for n := 0; reserved() <= 2*most; n++ {
		if _, err := top.Append(t.Context(), 0, block, ""); err != nil || n > 1000 {
			t.Fatalf("append %d: %v", n, err)
		}
	}
	use, err := b.Use()
	if err != nil {
		t.Fatal(err)
	}
	bound := use.Stored + most/4
	for range 2 {
		if err := b.SetStorageLimit(bound); err != nil {
			t.Fatal(err)
		}
		if _, err := s.ReleaseReservedBytes(t.Context(), reserved()-bound, func(string) int64 { return 0 }); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.SetStorageLimit(bound); err != nil || reserved() > bound {
		t.Fatalf("%d bytes are reserved of %d: %v", reserved(), bound, err)
	}
	for err = nil; err == nil; {
		_, err = top.Append(t.Context(), 1, block, "")
	}
	if !errors.Is(err, tidemill.ErrFull) || reserved() > bound {
		t.Fatalf("%d bytes are reserved of %d: %v", reserved(), bound, err)
	}
}

// Reservations of empty partitions do not prevent other topics from being created or from growing.
func TestEmptyPartitionsGiveWay(t *testing.T) {
	t.Parallel()
	s := stream(t, connect(t, start(t, broker.Config{MaxStore: 64 << 20})), nats.Config{})
	block := ids(make([]int64, 8000)...)
	defer block.Release()
	var last source.Topic
	for i := range 20 {
		top, err := s.Create(t.Context(), fmt.Sprint("topic-", i), 3, block.Schema())
		if err != nil {
			t.Fatal(err)
		}
		defer top.Close()
		last = top
	}
	for i := range 160 { // append 10 MB in total
		if _, err := last.Append(t.Context(), 0, block, ""); err != nil {
			t.Fatalf("append %d: %v", i, err)
		}
	}
}
