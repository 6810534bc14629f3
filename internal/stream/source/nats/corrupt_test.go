package nats_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// corruptedTopic returns a topic whose messages hold the ids {100, 200}, {101, 201} and so on. The message that holds
// the given id is damaged on the server's disk. The last message has a key.
func corruptedTopic(t *testing.T, messages int64, bad byte) source.Topic {
	t.Helper()
	dir := t.TempDir()
	b, err := broker.Start(broker.Config{Dir: dir, Listen: ":0"})
	if err != nil {
		t.Fatal(err)
	}
	ctx := within(t, 20*time.Second)
	top := make1(t, stream(t, dial(t, b.URL()), nats.Config{}))
	for i := range messages {
		key := ""
		if i == messages-1 {
			key = "input/1"
		}
		if _, err := top.Append(ctx, 0, ids(100+i, 200+i), key); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	flipped := 0
	err = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".blk") || !strings.Contains(path, "TIDEMILL_t_0") {
			return err
		}
		data, err := os.ReadFile(path)
		if at := bytes.Index(data, []byte{bad, 0, 0, 0, 0, 0, 0, 0, bad + 100}); err == nil && at >= 0 {
			data[at] ^= 0x40
			flipped++
			err = os.WriteFile(path, data, 0o600)
		}
		return err
	})
	if err != nil || flipped != 1 {
		t.Fatalf("%d files damaged: %v", flipped, err)
	}
	return make1(t, stream(t, connect(t, start(t, broker.Config{Dir: dir})), nats.Config{}))
}

// readAll reads the rows [from, to) and returns their ids, and the offsets of lost rows.
func readAll(t *testing.T, top source.Topic, from, to int64, limit int) (got, lost []int64) {
	t.Helper()
	ctx := within(t, 20*time.Second)
	r, err := top.Reader(ctx, 0, from)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for at := from; at < to; {
		b, err := r.Next(ctx, limit)
		if err != nil {
			t.Fatalf("at offset %d: %v", at, err)
		}
		if b.Range.First != at || b.Range.Next != r.Position() || b.Range.Next-at != b.Rows.NumRows()+int64(len(b.Bad)) {
			t.Fatalf("at offset %d came %v with %d rows and %d bad ones", at, b.Range, b.Rows.NumRows(), len(b.Bad))
		}
		at = b.Range.Next
		got = append(got, b.Rows.Column(0).(*array.Int64).Int64Values()...)
		b.Rows.Release()
		for _, bad := range b.Bad {
			lost = append(lost, bad.Offset)
			if bad.Reason == "" {
				t.Errorf("nothing says why offset %d is lost", bad.Offset)
			}
		}
	}
	return got, lost
}

// TestRot checks that a reader reports the rows of a message damaged on the server's disk as lost, and returns all
// other rows.
func TestRot(t *testing.T) {
	for name, bad := range map[string]int64{"first": 0, "middle": 2} {
		t.Run(name, func(t *testing.T) {
			top := corruptedTopic(t, 5, byte(100+bad))
			info, err := top.Info(within(t, 20*time.Second))
			if err != nil || info.First[0] != 0 || info.Next[0] != 10 {
				t.Fatalf("the topic holds [%v,%v), %v", info.First, info.Next, err)
			}
			var want []int64
			for i := range int64(5) {
				if i != bad {
					want = append(want, 100+i, 200+i)
				}
			}
			for limit := 1; limit < 12; limit += 3 {
				got, lost := readAll(t, top, 0, 10, limit)
				if !slices.Equal(got, want) || !slices.Equal(lost, []int64{2 * bad, 2*bad + 1}) {
					t.Errorf("by %d: read %v, lost %v", limit, got, lost)
				}
			}
			if got, lost := readAll(t, top, 2*bad+1, 10, 100); !slices.Equal(got, want[2*bad:]) || !slices.Equal(lost, []int64{2*bad + 1}) {
				t.Errorf("from within: read %v, lost %v", got, lost)
			}
			if r, err := top.Append(within(t, 20*time.Second), 0, ids(7), ""); err != nil || r.First != 10 {
				t.Errorf("appended as %v: %v", r, err)
			}
		})
	}
}

// TestRotAtTheEnd checks that a damaged last message is an error, because the number of lost rows is unknown.
func TestRotAtTheEnd(t *testing.T) {
	top := corruptedTopic(t, 5, 104)
	ctx := within(t, 20*time.Second)
	if info, err := top.Info(ctx); !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), "sequence 5 of stream TIDEMILL_t_0") {
		t.Errorf("the topic holds %v: %v", info.Next, err)
	}
	if r, err := top.Append(ctx, 0, ids(7), ""); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("appended as %v: %v", r, err)
	}
	if key, err := top.LastKey(ctx, 0, "input"); !errors.Is(err, tidemill.ErrCorrupt) {
		t.Errorf("the last key is said to be %q: %v", key, err)
	}
}
