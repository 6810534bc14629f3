package backup_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/nats-io/nats.go"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/net/lease/natskv"
	"github.com/tidemill/tidemill/internal/store/backup"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

const records = "RECORDS"

var schema = arrow.NewSchema([]arrow.Field{{Name: "id", Type: arrow.PrimitiveTypes.Int64}}, nil)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// cluster is a test cluster that consists of a stream, its records and a store.
type cluster struct {
	t     *testing.T
	nc    *nats.Conn
	rows  *natsource.Stream
	kept  *natskv.Store
	store *blob.Bucket
}

func open(t *testing.T, dir string, store *blob.Bucket) *cluster {
	t.Helper()
	b, err := broker.Start(broker.Config{Dir: dir})
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })
	c := &cluster{t: t, store: store}
	c.nc, err = b.Conn(t.Context())
	must(t, err)
	c.rows, err = natsource.New(c.nc, natsource.Config{})
	must(t, err)
	c.kept, err = natskv.Open(t.Context(), c.nc, records, natskv.Options{})
	must(t, err)
	t.Cleanup(func() { c.kept.Close(); c.rows.Close(); c.nc.Close() })
	return c
}

func (c *cluster) add(key string, ids ...int64) tidemill.Range {
	c.t.Helper()
	top, err := c.rows.Create(c.t.Context(), "t", 1, schema)
	must(c.t, err)
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	b.Field(0).(*array.Int64Builder).AppendValues(ids, nil)
	rec := b.NewRecordBatch()
	defer rec.Release()
	r, err := top.Append(c.t.Context(), 0, rec, key)
	must(c.t, err)
	return r
}

func (c *cluster) write(name, content string) {
	c.t.Helper()
	must(c.t, c.store.WriteAll(c.t.Context(), name, []byte(content), nil))
}

func (c *cluster) take(to *blob.Bucket) backup.TakeResult {
	c.t.Helper()
	taken, err := backup.Take(c.t.Context(), backup.Source{Stream: c.nc, Store: c.store, Records: records, Cluster: "c"}, to)
	must(c.t, err)
	return taken
}

// A backup copies only new data, and can be restored to each time at which it was taken. Rows keep their offsets, times
// and keys, records get higher revisions than before, and store files have their contents of that time.
func TestBackup(t *testing.T) {
	ctx := t.Context()
	own, to := memblob.OpenBucket(nil), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	c := open(t, t.TempDir(), own)
	c.add("in/1", 1, 2)
	c.add("", 3)
	revision, err := c.kept.Create(ctx, "jobs.a", []byte("one"))
	must(t, err)
	c.write("models/m/version/1/manifest.json", "v1")
	c.write("label.json", "first")
	if first := c.take(to); first.Number != 1 || first.Messages != 2 || first.Blobs != 2 {
		t.Fatalf("%+v", first)
	}
	one, err := backup.NewestAsOf(ctx, to, time.Time{})
	must(t, err)
	retry.Sleep(ctx, 5*time.Millisecond) // backup times have millisecond resolution
	between := time.Now()
	retry.Sleep(ctx, 5*time.Millisecond)
	c.add("in/2", 4)
	c.write("label.json", "second")
	must(t, own.Delete(ctx, "models/m/version/1/manifest.json"))
	if second := c.take(to); second.Number != 2 || second.Messages != 1 || second.Blobs != 1 {
		t.Errorf("the second copies %+v", second)
	}
	if third := c.take(to); third.Messages != 0 || third.Blobs != 0 {
		t.Errorf("the third copies %+v", third)
	}
	if _, err := backup.Take(ctx, backup.Source{Stream: c.nc, Store: own, Records: records, Cluster: "d"}, to); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("another cluster in the same place: %v", err)
	}
	if _, err := backup.NewestAsOf(ctx, to, one.At.Add(-time.Hour)); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("a time before the first: %v", err)
	}

	for _, want := range []struct {
		at    time.Time
		rows  int64
		label string
	}{{between, 3, "first"}, {time.Time{}, 4, "second"}} {
		cut, err := backup.NewestAsOf(ctx, to, want.at)
		must(t, err)
		dir, store := filepath.Join(t.TempDir(), "stream"), memblob.OpenBucket(nil)
		defer store.Close()
		_, err = backup.Restore(ctx, to, cut, backup.RestoreTarget{Stream: dir, Store: store, Records: records})
		must(t, err)
		if label, err := store.ReadAll(ctx, "label.json"); err != nil || string(label) != want.label {
			t.Errorf("the store has %q %v, want %s", label, err, want.label)
		}
		if has, err := store.Exists(ctx, "models/m/version/1/manifest.json"); err != nil || has != (want.label == "first") {
			t.Errorf("a file that was deleted is there: %v %v", has, err)
		}
		r := open(t, dir, store)
		e, err := r.kept.Get(ctx, "jobs.a")
		if err != nil || string(e.Value) != "one" || e.Revision <= revision {
			t.Errorf("the record is %s at %d, was at %d: %v", e.Value, e.Revision, revision, err)
		}
		top, err := r.rows.Open(ctx, "t")
		must(t, err)
		info, err := top.Info(ctx)
		must(t, err)
		if info.Next[0] != want.rows {
			t.Errorf("%d rows, want %d", info.Next[0], want.rows)
		}
		if at, err := top.OffsetAt(ctx, 0, between); err != nil || at != 3 {
			t.Errorf("appended after the first cut: from offset %d on, %v", at, err)
		}
		if again := r.add("in/1", 1, 2); again.First != 0 {
			t.Errorf("rows of a key that was there are appended again at %v", again)
		}
		if _, err := backup.Restore(ctx, to, cut, backup.RestoreTarget{Stream: t.TempDir(), Store: store, Records: records}); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("over a store that is not empty: %v", err)
		}
	}
}

// A backup stays complete if rows are appended and dropped while it is taken. It contains all rows that existed when it
// began, without a gap.
func TestBackupWhileRowsCome(t *testing.T) {
	own, to := memblob.OpenBucket(nil), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	c := open(t, t.TempDir(), own)
	c.add("in/1", 0)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan int64)
	go func() {
		n := int64(1)
		for ; ctx.Err() == nil; n++ {
			c.add("", n)
		}
		done <- n
	}()
	for range 5 {
		top, err := c.rows.Open(t.Context(), "t")
		must(t, err)
		info, err := top.Info(t.Context())
		must(t, err)
		c.take(to)
		cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
		must(t, err)
		s := cut.Streams[0]
		if int64(s.Next-s.First) < info.Next[0] || s.Segments[len(s.Segments)-1].Next < s.Next {
			t.Errorf("a cut has %d appends of at least %d, %+v", s.Next-s.First, info.Next[0], s.Segments)
		}
	}
	stop()
	<-done
	cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
	must(t, err)
	store := memblob.OpenBucket(nil)
	defer store.Close()
	r, err := backup.Restore(t.Context(), to, cut, backup.RestoreTarget{Stream: t.TempDir(), Store: store, Records: records})
	must(t, err)
	if r.Messages != int64(cut.Streams[0].Next-cut.Streams[0].First) {
		t.Errorf("%d appends are restored of %+v", r.Messages, cut.Streams[0])
	}
}

// The stream's directory is reverted to an older copy and then receives different rows. The next backup has the new
// rows, and the previous backup keeps the old ones.
func TestBackupAfterHistoryChanged(t *testing.T) {
	own, to := memblob.OpenBucket(nil), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	dir, copied := t.TempDir(), t.TempDir()
	t.Run("before the copy", func(t *testing.T) { open(t, dir, own).add("", 1) })
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	rows := []int64{3, 5}
	var cuts []*backup.Cut
	for i, d := range []string{dir, copied} {
		c := open(t, d, own)
		c.add("", make([]int64, rows[i]-1)...)
		c.take(to)
		cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
		must(t, err)
		cuts = append(cuts, cut)
	}
	for i, cut := range cuts {
		into, store := t.TempDir(), memblob.OpenBucket(nil)
		defer store.Close()
		_, err := backup.Restore(t.Context(), to, cut, backup.RestoreTarget{Stream: into, Store: store, Records: records})
		must(t, err)
		if next := open(t, into, store).add("", 0); next.First != rows[i] {
			t.Errorf("cut %d has %d rows, want %d", cut.Number, next.First, rows[i])
		}
	}
}

// A restore always detects damage to any one file of a backup. The next backup is complete again if the damage was the
// deletion of a file, or affected the JSON record that describes the backup.
func TestDamagedBackups(t *testing.T) {
	ctx := t.Context()
	own := memblob.OpenBucket(nil)
	defer own.Close()
	c := open(t, t.TempDir(), own)
	c.add("", 1, 2, 3)
	c.write("label.json", "some text")
	restore := func(from *blob.Bucket, at time.Time) (backup.RestoreResult, error) {
		cut, err := backup.NewestAsOf(ctx, from, at)
		if err != nil {
			return backup.RestoreResult{}, err
		}
		store := memblob.OpenBucket(nil)
		defer store.Close()
		return backup.Restore(ctx, from, cut, backup.RestoreTarget{Stream: t.TempDir(), Store: store, Records: records})
	}
	for what, spoil := range map[string]func([]byte) []byte{
		"a flipped bit": func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
		"half":          func(b []byte) []byte { return b[:len(b)/2] },
		"nothing":       func([]byte) []byte { return nil },
	} {
		for _, prefix := range []string{"store/", "stream/", "cut/000000002"} {
			to := memblob.OpenBucket(nil)
			defer to.Close()
			first := c.take(to)
			retry.Sleep(ctx, 5*time.Millisecond) // backup times have millisecond resolution
			c.take(to)
			want, err := restore(to, time.Time{})
			must(t, err)
			file, err := to.List(&blob.ListOptions{Prefix: prefix}).Next(ctx)
			must(t, err)
			data, err := to.ReadAll(ctx, file.Key)
			must(t, err)
			must(t, to.WriteAll(ctx, file.Key, spoil(data), nil))
			_, err = restore(to, time.Time{})
			if !errors.Is(err, tidemill.ErrCorrupt) {
				t.Fatalf("%s in %s: %v", what, file.Key, err)
			}
			if strings.HasPrefix(prefix, "cut/") {
				if _, earlier := restore(to, first.At); earlier != nil || !strings.Contains(err.Error(), timetext.Format(first.At)) {
					t.Errorf("%s in %s: %v; the cut before it: %v", what, file.Key, err, earlier)
				}
			} else {
				must(t, to.Delete(ctx, file.Key))
			}
			c.take(to)
			if got, err := restore(to, time.Time{}); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("after %s in %s, the next backup restores %+v, want %+v: %v", what, file.Key, got, want, err)
			}
		}
	}
}

// A restore fills an external server, even after a failed attempt. Another restore is then rejected because the server
// is not empty.
func TestRestoreIntoServer(t *testing.T) {
	ctx := t.Context()
	own, to, store := memblob.OpenBucket(nil), memblob.OpenBucket(nil), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	defer store.Close()
	c := open(t, t.TempDir(), own)
	c.add("", 1, 2, 3)
	c.take(to)
	cut, err := backup.NewestAsOf(ctx, to, time.Time{})
	must(t, err)
	server := open(t, t.TempDir(), store)
	target := backup.RestoreTarget{Server: server.nc, Store: store, Records: records}

	cut.Records["jobs.j"] = []byte(`{"job": "j", "state": "running", "spec": {"stream": {"topic": "t"}}, "cut": [9]}`)
	if _, err := backup.Restore(ctx, to, cut, target); !errors.Is(err, tidemill.ErrCorrupt) || !strings.Contains(err.Error(), "job j") {
		t.Fatalf("a job without its rows: %v", err)
	}
	if e, err := server.kept.Get(ctx, backup.ClusterKey); err != nil || !backup.IsRestoreMarker(e.Value) {
		t.Errorf("the server is not marked: %v", err)
	}
	delete(cut.Records, "jobs.j")
	_, err = backup.Restore(ctx, to, cut, target)
	must(t, err)
	if next := server.add("", 4); next.First != 3 {
		t.Errorf("%d rows were restored, want 3", next.First)
	}
	if _, err := backup.Restore(ctx, to, cut, target); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("over a restored cluster: %v", err)
	}
}
