package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	natsource "github.com/tidemill/tidemill/internal/source/nats"
)

// Source is a running cluster.
type Source struct {
	Stream  *nats.Conn
	Store   *blob.Bucket
	Records string // name of the bucket with the records
	Cluster string
}

// Taken says what a cut cost.
type Taken struct {
	Number   int64     `json:"number"`
	At       time.Time `json:"at"`
	Blobs    int       `json:"blobs"`    // that were copied
	Messages int64     `json:"messages"` // likewise
	Bytes    int64     `json:"bytes"`    // of both
}

const (
	segmentBytes = 256 << 20 // of messages, before they are compressed
	mostTries    = 5
	// filesAtOnce is how many of the store's files are copied in parallel: each copy mostly waits for a disk or a network.
	filesAtOnce = 16
	// messageWithin bounds the wait for one message, which may have been deleted since its partition was listed.
	messageWithin = time.Minute
)

// Take adds a cut to the backup in to. The cluster goes on meanwhile.
func Take(ctx context.Context, from Source, to *blob.Bucket) (t Taken, err error) {
	number, was, err := base(ctx, to)
	if err != nil {
		return t, err
	}
	if was.Number > 0 && was.Cluster != from.Cluster {
		return t, tidemill.Invalid("this is a backup of cluster %s, and the cluster that answers is %s", "back each up to a place of its own", was.Cluster, from.Cluster)
	}
	js, err := jetstream.New(from.Stream)
	if err != nil {
		return t, err
	}
	c := &Cut{Format: format, Number: number, Cluster: from.Cluster}
	taker := &taker{js: js, from: from, to: to, c: c, was: was, t: &t}
	for try := 1; ; try++ {
		dropped, err := taker.copy(ctx)
		if err != nil {
			return t, err
		}
		if !dropped {
			break
		}
		if try == mostTries {
			return t, fmt.Errorf("the stream drops rows faster than they are copied; give it more room, or back up more often: %w", tidemill.ErrFull)
		}
	}
	record, err := snapshot.Seal(c)
	if err != nil {
		return t, err
	}
	t.Number, t.At = c.Number, c.At
	return t, cuts(to).Append(ctx, c.Number, record)
}

// taker takes one cut.
type taker struct {
	js   jetstream.JetStream
	from Source
	to   *blob.Bucket
	c    *Cut
	was  *Cut
	t    *Taken

	mu sync.Mutex // guards c.Store and t while files are copied
}

// copy copies everything in order. dropped: rows have gone from the stream since the store was copied, which its snapshots may need.
func (k *taker) copy(ctx context.Context) (dropped bool, err error) {
	if k.c.Records, k.c.Epoch, err = k.entries(ctx, k.from.Records); err != nil {
		return false, err
	}
	before, err := k.logs(ctx)
	if err != nil {
		return false, err
	}
	if err := k.store(ctx); err != nil {
		return false, err
	}
	k.c.At = time.Now().UTC().Truncate(time.Millisecond)
	if k.c.Topics, _, err = k.entries(ctx, natsource.TopicsBucket); err != nil {
		return false, err
	}
	now, err := k.logs(ctx)
	if err != nil {
		return false, err
	}
	k.c.Streams = nil
	for name, info := range now {
		if old, ok := before[name]; ok && old.Created.Equal(info.Created) && info.State.FirstSeq > old.State.FirstSeq {
			return true, nil
		}
		s, err := k.log(ctx, info)
		if err != nil {
			return false, err
		}
		k.c.Streams = append(k.c.Streams, s)
	}
	return false, nil
}

// entries reads a key-value bucket.
func (k *taker) entries(ctx context.Context, bucket string) (map[string][]byte, uint64, error) {
	kv, err := k.js.KeyValue(ctx, bucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read bucket %s: %w: %w", bucket, tidemill.ErrUnavailable, err)
	}
	w, err := kv.WatchAll(ctx, jetstream.IgnoreDeletes())
	if err != nil {
		return nil, 0, fmt.Errorf("read bucket %s: %w: %w", bucket, tidemill.ErrUnavailable, err)
	}
	defer w.Stop()
	out, top := map[string][]byte{}, uint64(0)
	for {
		select {
		case e, ok := <-w.Updates():
			if !ok {
				return nil, 0, fmt.Errorf("read bucket %s: %w", bucket, tidemill.ErrUnavailable)
			}
			if e == nil {
				return out, top, nil
			}
			out[e.Key()], top = e.Value(), max(top, e.Revision())
		case <-ctx.Done():
			return nil, 0, ctx.Err()
		}
	}
}

// logs returns the streams of partitions, by name.
func (k *taker) logs(ctx context.Context) (map[string]*jetstream.StreamInfo, error) {
	out := map[string]*jetstream.StreamInfo{}
	all := k.js.ListStreams(ctx, jetstream.WithStreamListSubject(natsource.Subjects))
	for info := range all.Info() {
		out[info.Config.Name] = info
	}
	if err := all.Err(); err != nil {
		return nil, fmt.Errorf("list the partitions: %w: %w", tidemill.ErrUnavailable, err)
	}
	return out, nil
}

// log copies a partition's messages that the cut before lacks.
func (k *taker) log(ctx context.Context, info *jetstream.StreamInfo) (Stream, error) {
	s := Stream{Config: info.Config, Created: info.Created, First: info.State.FirstSeq, Next: info.State.LastSeq + 1}
	from := s.First
	for _, old := range k.was.Streams {
		if old.Config.Name != info.Config.Name || !old.Created.Equal(info.Created) {
			continue
		}
		if same, err := k.continues(ctx, &s, &old); err != nil {
			return s, err
		} else if !same {
			continue
		}
		for _, g := range old.Segments {
			if g.Next > s.First {
				s.Segments = append(s.Segments, g)
			}
			from = max(from, g.Next)
		}
	}
	if info.State.Msgs == 0 || from >= s.Next {
		return s, nil
	}
	cons, err := k.js.OrderedConsumer(ctx, info.Config.Name, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from})
	if err != nil {
		return s, fmt.Errorf("read %s: %w: %w", info.Config.Name, tidemill.ErrUnavailable, err)
	}
	messages, err := cons.Messages()
	if err != nil {
		return s, fmt.Errorf("read %s: %w: %w", info.Config.Name, tidemill.ErrUnavailable, err)
	}
	defer messages.Stop()
	for from < s.Next {
		g := Segment{Name: fmt.Sprintf("stream/%s/%09d/%020d", info.Config.Name, k.c.Number, from)}
		if err = k.segment(ctx, &g, s.Next, messages); err != nil {
			return s, err
		}
		s.Segments, from = append(s.Segments, g), g.Next
	}
	return s, nil
}

// continues reports whether partition s still has the last message that was copied of old. It has not if an earlier copy of the data
// directory was put back: the same sequences then hold other rows.
func (k *taker) continues(ctx context.Context, s, old *Stream) (bool, error) {
	if len(old.Segments) == 0 {
		return false, nil
	}
	last := old.Segments[len(old.Segments)-1]
	if last.Next <= s.First || last.Next > s.Next {
		return false, nil
	}
	stream, err := k.js.Stream(ctx, s.Config.Name)
	var m *jetstream.RawStreamMsg
	if err == nil {
		m, err = stream.GetMsg(ctx, last.Next-1)
	}
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("read %s: %w: %w", s.Config.Name, tidemill.ErrUnavailable, err)
	}
	return m.Time.UnixNano() == last.Stored, nil
}

// segment writes a file of messages below sequence end, and notes the last one in g.
func (k *taker) segment(ctx context.Context, g *Segment, end uint64, in jetstream.MessagesContext) (err error) {
	name := g.Name
	wctx, cancel := context.WithCancel(ctx) // a writer whose context ends stores nothing
	defer cancel()
	out, err := k.to.NewWriter(wctx, name, &blob.WriterOptions{ContentType: "application/zstd"})
	if err != nil {
		return snapshot.StoreError("write", name, err)
	}
	defer func() {
		if err != nil {
			cancel()
			_ = out.Close()
		}
	}()
	w, err := newSegmentWriter(out)
	if err != nil {
		return err
	}
	size := 0
	for g.Next < end && size < segmentBytes {
		wait, stop := context.WithTimeout(ctx, messageWithin)
		m, err := in.Next(jetstream.NextContext(wait))
		stop()
		if err != nil {
			return fmt.Errorf("wait for the rows of %s, which may have been deleted meanwhile; back up again: %w: %w", name, tidemill.ErrUnavailable, err)
		}
		meta, err := m.Metadata()
		if err != nil {
			return err
		}
		copied := message{
			seq: meta.Sequence.Stream, at: natsource.Appended(m.Headers(), meta.Timestamp), subject: m.Subject(), data: m.Data(),
			write: m.Headers().Get(source.WriteHeader),
		}
		if err := w.write(copied); err != nil {
			return snapshot.StoreError("write", name, err)
		}
		g.Next, g.Stored, size = meta.Sequence.Stream+1, meta.Timestamp.UnixNano(), size+len(copied.write)+len(copied.data)
		k.t.Messages++
		k.t.Bytes += int64(len(copied.write) + len(copied.data))
	}
	if err := w.close(); err != nil {
		return snapshot.StoreError("write", name, err)
	}
	if err := out.Close(); err != nil {
		return snapshot.StoreError("write", name, err)
	}
	return nil
}

// store copies the blobs that the cut before lacks. Versions are listed before the snapshots that they were made of, and records count as listed
// first; of all else, which records name, what came since is taken as well.
func (k *taker) store(ctx context.Context) error {
	k.c.Store = map[string]Blob{}
	for whole := true; ; {
		listed := map[string]Blob{}
		for _, prefix := range []string{"models/", "jobs/", ""} {
			if err := k.list(ctx, prefix, listed); err != nil {
				return err
			}
		}
		fresh := maps.Clone(listed)
		maps.DeleteFunc(fresh, func(name string, b Blob) bool {
			had, ok := k.c.Store[name]
			return ok && had.Size == b.Size && had.Time == b.Time || !whole && strings.HasSuffix(name, ".json")
		})
		gone, err := k.blobs(ctx, fresh)
		if err != nil {
			return err
		}
		if !whole && !gone {
			return nil
		}
		if gone { // a record may name what went: look again at all of it
			maps.DeleteFunc(k.c.Store, func(name string, _ Blob) bool { _, ok := listed[name]; return !ok })
		}
		whole = gone
	}
}

func (k *taker) list(ctx context.Context, prefix string, into map[string]Blob) error {
	objects, listErr := k.from.Store.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for o := range objects {
		if _, ok := into[o.Key]; !ok && !o.IsDir && (prefix != "" || !strings.HasPrefix(o.Key, "models/") && !strings.HasPrefix(o.Key, "jobs/")) {
			into[o.Key] = Blob{Size: o.Size, Time: o.ModTime.UnixNano(), In: k.c.Number}
		}
	}
	return snapshot.StoreError("list", prefix, listErr())
}

// blobs copies those of all that the cut before lacks. gone: one has been deleted since it was listed.
func (k *taker) blobs(ctx context.Context, all map[string]Blob) (gone bool, err error) {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for name, b := range all {
		g.Go(func() error {
			had, ok := k.was.Store[name]
			shared, found := ok && had.Size == b.Size && had.Time == b.Time, true
			if !shared {
				var err error
				if found, err = k.blob(ctx, name, &b); err != nil {
					return err
				}
			}
			k.mu.Lock()
			defer k.mu.Unlock()
			switch {
			case shared:
				k.c.Store[name] = had
			case found:
				k.c.Store[name] = b
				k.t.Blobs, k.t.Bytes = k.t.Blobs+1, k.t.Bytes+b.Size
			default:
				delete(k.c.Store, name)
				gone = true
			}
			return nil
		})
	}
	err = g.Wait()
	return gone, err
}

// blob copies one file of the store, if it is still there, and notes its checksum in b.
func (k *taker) blob(ctx context.Context, name string, b *Blob) (found bool, err error) {
	in, err := k.from.Store.NewReader(ctx, name, nil)
	if gcerrors.Code(err) == gcerrors.NotFound {
		return false, nil
	}
	if err != nil {
		return false, snapshot.StoreError("read", name, err)
	}
	defer in.Close()
	if b.Sum, err = upload(ctx, k.to, b.name(name), "application/octet-stream", in); err != nil {
		return false, snapshot.StoreError("copy", name, err)
	}
	return true, nil
}
