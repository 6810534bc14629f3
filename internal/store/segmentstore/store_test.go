package segmentstore_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/nats-io/nats.go"
	"gocloud.dev/blob"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/segmentstore"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/stream/source/segment"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// manyRows rows of writeFile fill two segments, and leave a rest for a third.
const manyRows = 30_000

// writeFile writes n rows whose id is their number.
func writeFile(t *testing.T, path string, n int) string {
	t.Helper()
	var b strings.Builder
	b.WriteString("id,user,text,early\n")
	for i := range n {
		early := map[bool]string{true: "1"}[i < 10] // later batches have no value in this column
		fmt.Fprintf(&b, "%d,u%d,%s,%s\n", i, i%97, strings.Repeat(string(rune('a'+i%26)), 600), early)
	}
	must(t, os.WriteFile(path, []byte(b.String()), 0o600))
	return path
}

// hookedStore calls afterAdd after each Add, and fails while isDown is set.
type hookedStore struct {
	natsource.SegmentStore
	afterAdd func(path string) error
	isDown   atomic.Bool
}

func (s *hookedStore) Add(ctx context.Context, name, path string) error {
	if err := s.SegmentStore.Add(ctx, name, path); err != nil || s.afterAdd == nil {
		return err
	}
	return s.afterAdd(path)
}

func (s *hookedStore) ReadAt(ctx context.Context, name string, data []byte, at int64) error {
	if s.isDown.Load() {
		return tidemill.ErrUnavailable
	}
	return s.SegmentStore.ReadAt(ctx, name, data, at)
}

// A cluster is an embedded stream with a keeper, and a client that has no object store.
type cluster struct {
	t            *testing.T
	dir          string
	bucket       *blob.Bucket
	store        *hookedStore
	conn         *nats.Conn
	host, client *natsource.Stream
	keeper       *natsource.SegmentKeeper
	stop         func()
	refuses      atomic.Bool
	measured     atomic.Int64

	mu   sync.Mutex
	lost []tidemill.Range
	// reported receives a value for each report of lost rows.
	reported chan struct{}
}

// start starts a cluster in dir. If bucket is nil, its store is a directory.
func start(t *testing.T, dir string, bucket *blob.Bucket) *cluster {
	t.Helper()
	c := &cluster{t: t, dir: dir, bucket: bucket, reported: make(chan struct{}, 100)}
	b, err := broker.Start(broker.Config{Dir: filepath.Join(dir, "stream")})
	must(t, err)
	if bucket == nil {
		c.bucket, err = fileblob.Open(filepath.Join(dir, "store"), fileblob.Options{})
		must(t, err)
	}
	incoming := filepath.Join(dir, "incoming")
	open := func(cfg natsource.Config) *natsource.Stream {
		c.conn, err = b.Conn(t.Context())
		must(t, err)
		s, err := natsource.New(c.conn, cfg)
		must(t, err)
		return s
	}
	c.host = open(natsource.Config{AllReadCompact: func(context.Context) bool { return true }})
	hostConn := c.conn
	c.client = open(natsource.Config{Incoming: incoming})
	c.store = &hookedStore{SegmentStore: segmentstore.New(c.bucket)}
	c.keeper, err = c.host.NewSegmentKeeper(t.Context(), natsource.KeeperConfig{
		Store: c.store, Incoming: incoming, Measured: c.measured.Store,
		Admit: func(int64) error { return map[bool]error{true: tidemill.ErrFull}[c.refuses.Load()] },
		Lost: func(_ string, _ int, offsets []tidemill.Range) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.lost = append(c.lost, offsets...)
			c.reported <- struct{}{}
			return nil
		},
	})
	must(t, err)
	run, err := c.keeper.Listen()
	must(t, err)
	must(t, hostConn.Flush())
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { run(ctx) })
	c.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		must(t, errors.Join(c.client.Close(), c.host.Close()))
		c.conn.Close()
		hostConn.Close()
		must(t, b.Close())
		if bucket == nil {
			must(t, c.bucket.Close())
		}
	})
	t.Cleanup(c.stop)
	return c
}

// produce checks a file and then appends it to topic "t" unless cfg names another, as the command does.
func (c *cluster) produce(ctx context.Context, path string, cfg produce.Config) (produce.Result, error) {
	cfg.Files, cfg.Read.Spool = []string{path}, &file.ParsedRowSpool{Near: c.dir}
	cfg.Read.Mem = rows.Cleared
	defer cfg.Read.Spool.Close()
	if cfg.Topic == "" {
		cfg.Topic = "t"
	}
	f, err := os.Open(path)
	must(c.t, err)
	defer f.Close()
	rs, err := file.OpenRows(path, f, cfg.ReadOptions())
	must(c.t, err)
	for chunk, err := rs.Next(4096); err == nil; chunk, err = rs.Next(4096) {
		chunk.Rows.Release()
	}
	must(c.t, rs.Close())
	return produce.Run(ctx, c.client, cfg)
}

func (c *cluster) load(n int, cfg produce.Config) string {
	c.t.Helper()
	path := writeFile(c.t, filepath.Join(c.t.TempDir(), "rows.csv"), n)
	if res, err := c.produce(c.t.Context(), path, cfg); err != nil || res.Rows != int64(n) {
		c.t.Fatalf("%+v, %v", res, err)
	}
	return path
}

// segments returns the names of the segments in the store, and their size.
func (c *cluster) segments() (names []string, bytes int64) {
	c.t.Helper()
	objects, listErr := c.bucket.List(&blob.ListOptions{Prefix: segment.Prefix}).All(c.t.Context())
	for o := range objects {
		names, bytes = append(names, o.Key), bytes+o.Size
	}
	must(c.t, listErr())
	return names, bytes
}

// contents is what the readers of a topic get.
type contents struct {
	ids     [][]int64 // by partition
	ordered []int64   // the ids in the order of their stamps
	bad     int
}

// read reads each partition from an offset, or from its first one if that is later.
func read(t *testing.T, s *natsource.Stream, name string, from int64) (got contents) {
	t.Helper()
	topic, err := s.Open(t.Context(), name)
	must(t, err)
	info, err := topic.Info(t.Context())
	must(t, err)
	stamps := map[int64]source.WriteStamp{}
	got.ids = make([][]int64, info.Partitions)
	for p := range got.ids {
		r, err := topic.Reader(t.Context(), p, max(from, info.First[p]))
		must(t, err)
		for r.Position() < info.Next[p] {
			b, err := r.Next(t.Context(), 3000)
			must(t, err)
			ids, texts := b.Rows.Column(0).(*array.Int64).Int64Values(), b.Rows.Column(2).(*array.String)
			for i, stamp := range source.AppendStamps(nil, r)[:len(ids)] {
				stamps[ids[i]] = stamp
				if texts.Value(i)[599] != byte('a'+ids[i]%26) {
					t.Fatalf("row %d has the text of another", ids[i])
				}
			}
			got.ids[p], got.bad = append(got.ids[p], ids...), got.bad+len(b.Bad)
			b.Rows.Release()
		}
		must(t, r.Close())
	}
	got.ordered = slices.Concat(got.ids...)
	slices.SortStableFunc(got.ordered, func(a, b int64) int {
		if d := stamps[a].Time - stamps[b].Time; d != 0 {
			return int(d)
		}
		return int(stamps[a].Index - stamps[b].Index)
	})
	return got
}

func wantRows(t *testing.T, got contents, first, next int64) {
	t.Helper()
	for i, id := range got.ordered {
		if id != first+int64(i) {
			t.Fatalf("row %d is %d", i, id)
		}
	}
	if int64(len(got.ordered)) != next-first || got.bad > 0 {
		t.Fatalf("%d rows and %d bad ones, want %d", len(got.ordered), got.bad, next-first)
	}
}

// Segments give every reader the rows that ordinary messages give, in the same partitions and order.
func TestSameRowsAsMessages(t *testing.T) {
	for name, cfg := range map[string]produce.Config{"one": {}, "three": {Partitions: 3}, "keyed in a bucket": {Partitions: 5, KeyColumn: "user"}} {
		t.Run(name, func(t *testing.T) {
			var bucket *blob.Bucket
			if cfg.KeyColumn != "" {
				bucket = memblob.OpenBucket(nil)
			}
			c := start(t, t.TempDir(), bucket)
			c.load(manyRows, cfg)
			names, bytes := c.segments()
			parts, err := c.client.PartitionUsage(t.Context())
			must(t, err)
			var used, messages int64
			for _, p := range parts {
				used, messages = used+p.Bytes, messages+p.Messages
			}
			if bytes < 600*manyRows || int(messages) != len(names) || used < bytes || used > bytes+100_000 || c.measured.Load() != bytes {
				t.Errorf("%d segments of %d bytes, %d messages, %d bytes used, %d measured", len(names), bytes, messages, used, c.measured.Load())
			}
			cfg.Topic, cfg.BatchRows = "plain", 4096
			c.load(manyRows, cfg)
			if after, _ := c.segments(); len(after) != len(names) {
				t.Error("a limit on the rows of an append was ignored")
			}
			for _, s := range []*natsource.Stream{c.host, c.client} {
				wantRows(t, read(t, s, "t", 0), 0, manyRows)
				if !reflect.DeepEqual(read(t, s, "t", 4321), read(t, s, "plain", 4321)) {
					t.Error("the topics differ")
				}
			}
		})
	}
}

// The file that the check has written is the segment.
func TestRowsAreWrittenOnce(t *testing.T) {
	probe, err := segment.CreateUnnamed(t.TempDir())
	if err != nil {
		t.Skip("this file system has no unnamed files")
	}
	must(t, probe.Close())
	c := start(t, t.TempDir(), nil)
	spooled := 0
	c.store.afterAdd = func(path string) error {
		stored, _ := filepath.Glob(filepath.Join(c.dir, "store", "segments", "*", "0", "*"))
		open, _ := filepath.Glob("/proc/self/fd/*")
		newest, err := os.Stat(stored[len(stored)-1])
		if slices.ContainsFunc(open, func(fd string) bool { info, err := os.Stat(fd); return err == nil && os.SameFile(info, newest) }) {
			spooled++
		}
		return err
	}
	c.load(manyRows, produce.Config{})
	if names, _ := c.segments(); spooled != len(names) || spooled < 2 {
		t.Errorf("%d of %d segments are files of the spool", spooled, len(names))
	}
}

// However a load is interrupted or repeated, the store ends with each row once.
func TestNothingIsStoredTwice(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "rows.csv"), manyRows)
	for name, interrupt := range map[string]func(c *cluster) *cluster{
		"the command dies": func(c *cluster) *cluster {
			ctx, cancel := context.WithCancel(t.Context())
			c.store.afterAdd = func(string) error { cancel(); return nil }
			if _, err := c.produce(ctx, path, produce.Config{}); !errors.Is(err, context.Canceled) {
				c.t.Fatal(err)
			}
			return c
		},
		"the node dies before the message": func(c *cluster) *cluster {
			ctx, cancel := context.WithCancel(t.Context())
			copied := c.t.TempDir()
			c.store.afterAdd = func(string) error {
				defer cancel()
				return os.CopyFS(copied, os.DirFS(c.dir))
			}
			_, _ = c.produce(ctx, path, produce.Config{})
			c.stop()
			c = start(c.t, copied, nil)
			must(c.t, c.keeper.Sweep(t.Context()))
			return c
		},
		"the file grows": func(c *cluster) *cluster {
			c.load(manyRows/2, produce.Config{})
			return c
		},
		"another command loads it": func(c *cluster) *cluster {
			var other sync.WaitGroup
			defer other.Wait()
			for range 2 {
				other.Go(func() {
					if _, err := c.produce(t.Context(), path, produce.Config{}); err != nil {
						c.t.Error(err)
					}
				})
			}
			return c
		},
		"the store fails": func(c *cluster) *cluster {
			c.store.afterAdd = func(string) error { return fs.ErrPermission }
			c.load(manyRows, produce.Config{})
			return c
		},
		"the stream has no room": func(c *cluster) *cluster {
			c.refuses.Store(true)
			c.load(manyRows, produce.Config{})
			return c
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := interrupt(start(t, t.TempDir(), nil))
			if res, err := c.produce(t.Context(), path, produce.Config{}); err != nil || res.Rows+res.Skipped != manyRows {
				t.Fatalf("%+v, %v", res, err)
			}
			wantRows(t, read(t, c.client, "t", 0), 0, manyRows)
			parts, err := c.client.PartitionUsage(t.Context())
			must(t, err)
			if _, bytes := c.segments(); bytes != c.measured.Load() || parts[0].Bytes > 640*manyRows {
				t.Errorf("segments take %d bytes, %d were measured, and the topic takes %d", bytes, c.measured.Load(), parts[0].Bytes)
			}
		})
	}
}

// Segments are deleted with their messages, whichever process drops those, and never while a job needs them.
func TestRetention(t *testing.T) {
	c := start(t, t.TempDir(), nil)
	ctx := t.Context()
	c.load(manyRows, produce.Config{})
	all, _ := c.segments()
	topic, err := c.client.Open(ctx, "t")
	must(t, err)
	must(t, topic.Retain(ctx, "job", tidemill.Cut{100}))
	must(t, c.client.SetKeep(ctx, "t", source.Keep{Bytes: 15 << 20}))
	must(t, c.client.DropExpiredRows(ctx, time.Now()))
	wantRows(t, read(t, c.client, "t", 0), 0, manyRows)

	must(t, topic.Retain(ctx, "job", tidemill.Cut{manyRows}))
	must(t, c.client.DropExpiredRows(ctx, time.Now()))
	info, err := topic.Info(ctx)
	must(t, err)
	if left, bytes := c.segments(); !slices.Equal(left, all[1:]) || bytes > 15<<20 || bytes != c.measured.Load() {
		t.Errorf("%v of %v are left, with %d bytes", left, all, bytes)
	}
	wantRows(t, read(t, c.client, "t", 0), info.First[0], manyRows)

	must(t, c.client.Delete(ctx, "t"))
	if left, _ := c.segments(); len(left) > 0 || c.measured.Load() != 0 {
		t.Errorf("%v outlast their topic", left)
	}
}

// A keeper leaves the segments that its stream has never heard of, such as those of a newer copy of that stream.
func TestStreamCopySharesBucket(t *testing.T) {
	bucket, dir, copied := memblob.OpenBucket(nil), t.TempDir(), t.TempDir()
	c := start(t, dir, bucket)
	c.load(manyRows/2, produce.Config{})
	c.stop()
	must(t, os.CopyFS(copied, os.DirFS(dir)))
	c = start(t, dir, bucket)
	_, err := c.produce(t.Context(), writeFile(t, filepath.Join(t.TempDir(), "rows.csv"), manyRows), produce.Config{})
	must(t, err)
	c.load(1000, produce.Config{Topic: "new"})
	older := start(t, copied, bucket)
	must(t, older.keeper.Sweep(t.Context()))
	wantRows(t, read(t, c.client, "new", 0), 0, 1000)

	for range 2 { // the second call finds nothing to copy
		_, err = c.client.CopyMissingRows(t.Context(), older.client)
		must(t, err)
		wantRows(t, read(t, older.client, "t", 0), 0, manyRows)
	}
}

// Damage costs only the rows of the damaged batches. It is reported once, whether a reader or a starting keeper finds it.
func TestDamage(t *testing.T) {
	for name, test := range map[string]struct {
		damage func(path string) error
		lost   tidemill.Range
	}{
		"a bit": {func(path string) error {
			data, err := os.ReadFile(path)
			data[3<<20] ^= 1
			return errors.Join(err, os.WriteFile(path, data, 0o600))
		}, tidemill.Range{First: 4096, Next: 8192}},
		"the end":  {func(path string) error { return os.Truncate(path, 6<<20) }, tidemill.Range{First: 8192, Next: 16384}},
		"the file": {os.Remove, tidemill.Range{Next: 16384}},
	} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", restarts), func(t *testing.T) {
				c := start(t, t.TempDir(), nil)
				c.load(manyRows, produce.Config{})
				names, _ := c.segments()
				must(t, test.damage(filepath.Join(c.dir, "store", names[0])))
				if _, err := snapshot.VerifySelfChecksummedFile(t.Context(), c.bucket, names[0]); !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrNotFound) {
					t.Errorf("verifying gives %v", err)
				}
				lost := func() (all tidemill.Range, n int64) {
					c.mu.Lock()
					defer c.mu.Unlock()
					all.First = math.MaxInt64
					for _, r := range c.lost {
						all, n = tidemill.Range{First: min(all.First, r.First), Next: r.Next}, n+r.Next-r.First
					}
					return all, n
				}
				if restarts {
					c.stop()
					c = start(t, c.dir, nil)
					<-c.reported
				}
				want := test.lost.Next - test.lost.First
				for _, s := range []*natsource.Stream{c.client, c.host} {
					if got := read(t, s, "t", 0); int64(got.bad) != want || len(got.ordered) != manyRows-got.bad {
						t.Errorf("%d rows and %d bad ones", len(got.ordered), got.bad)
					}
				}
				if all, n := lost(); all != test.lost || n != want {
					t.Errorf("%d rows in %v are reported", n, all)
				}
			})
		}
	}
}

// Readers wait for a store that does not answer, and lose nothing.
func TestOutageIsNoDamage(t *testing.T) {
	c := start(t, t.TempDir(), nil)
	c.load(5000, produce.Config{})
	for _, s := range []*natsource.Stream{c.client, c.host} {
		c.store.isDown.Store(true)
		time.AfterFunc(100*time.Millisecond, func() { c.store.isDown.Store(false) })
		wantRows(t, read(t, s, "t", 0), 0, 5000)
	}
}

// A backup has the segments, and copies each once.
func TestBackup(t *testing.T) {
	ctx, to := t.Context(), memblob.OpenBucket(nil)
	c := start(t, t.TempDir(), nil)
	c.load(manyRows, produce.Config{Partitions: 2})
	names, _ := c.segments()
	for _, want := range []int{len(names), 0} {
		if taken, err := backup.Take(ctx, backup.Source{Stream: c.conn, Store: c.bucket, Records: "RECORDS", Cluster: "c"}, to); err != nil || taken.Blobs != want {
			t.Fatalf("%+v, %v; want %d files", taken, err, want)
		}
	}
	c.stop()
	cut, err := backup.NewestAsOf(ctx, to, time.Time{})
	must(t, err)
	dir, bucket := t.TempDir(), memblob.OpenBucket(nil)
	_, err = backup.Restore(ctx, to, cut, backup.RestoreTarget{Stream: filepath.Join(dir, "stream"), Store: bucket, Records: "RECORDS"})
	must(t, err)
	restored := start(t, dir, bucket)
	must(t, restored.keeper.Sweep(ctx))
	wantRows(t, read(t, restored.client, "t", 0), 0, manyRows)
}
