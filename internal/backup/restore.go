package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/broker"
	"github.com/tidemill/tidemill/internal/lease/natskv"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	natsource "github.com/tidemill/tidemill/internal/source/nats"
)

// Target is where a cut is restored to. All of it is empty before.
type Target struct {
	Stream  string // directory of the embedded stream
	Store   *blob.Bucket
	Records string // name of the bucket with the records
	Epoch   uint64 // revisions of the records go on above it
}

// Restored says what was written.
type Restored struct {
	Blobs    int   `json:"blobs"`
	Messages int64 `json:"messages"`
	Bytes    int64 `json:"bytes"`
}

// inFlight is how many messages may wait for their acknowledgement.
const inFlight = 256

// Restore writes cut c of the backup in from.
func Restore(ctx context.Context, from *blob.Bucket, c *Cut, to Target) (r Restored, err error) {
	it := to.Store.List(nil)
	if _, err := it.Next(ctx); err == nil {
		return r, tidemill.Invalid("the store is not empty", "restore into one of its own, such as another prefix of the bucket")
	} else if err != io.EOF { // a wrapped EOF is a broken connection
		return r, snapshot.StoreError("list", "", err)
	}
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(filesAtOnce)
	for name, b := range c.Store {
		g.Go(func() error { return copyBlob(gctx, from, b, to.Store, name) })
		r.Blobs, r.Bytes = r.Blobs+1, r.Bytes+b.Size
	}
	if err := g.Wait(); err != nil {
		return r, err
	}
	b, err := broker.Start(broker.Config{Dir: to.Stream, MaxStore: 1 << 50, Unsynced: true})
	if err != nil {
		return r, err
	}
	err = stream(ctx, b, from, c, to, &r)
	return r, errors.Join(err, b.Close(), syncTree(to.Stream))
}

func copyBlob(ctx context.Context, from *blob.Bucket, b Blob, to *blob.Bucket, name string) error {
	file := b.name(name)
	in, err := from.NewReader(ctx, file, nil)
	if err != nil {
		return snapshot.StoreError("read", file, err)
	}
	defer in.Close()
	kind := "application/octet-stream"
	if strings.HasSuffix(name, ".json") {
		kind = "application/json"
	}
	sum, err := upload(ctx, to, name, kind, in)
	if err != nil {
		return snapshot.StoreError("write", name, err)
	}
	if b.Sum != "" && sum != b.Sum {
		return damaged(file, errors.New("its checksum is another one"))
	}
	return nil
}

// stream fills the embedded stream.
func stream(ctx context.Context, b *broker.Broker, from *blob.Bucket, c *Cut, to Target, r *Restored) error {
	nc, err := b.Conn(ctx)
	if err != nil {
		return err
	}
	defer nc.Close()
	records, err := natskv.Open(ctx, nc, to.Records, natskv.Options{After: max(c.Epoch, to.Epoch)})
	if err != nil {
		return err
	}
	defer records.Close()
	for _, key := range slices.Sorted(maps.Keys(c.Records)) {
		if strings.HasPrefix(key, "_") { // the bucket's own
			continue
		}
		if _, err := records.Create(ctx, key, c.Records[key]); err != nil {
			return err
		}
	}
	topics, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return err
	}
	defer topics.Close()
	if _, err := topics.Replicas(ctx); err != nil { // makes their bucket
		return err
	}
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(inFlight))
	if err != nil {
		return err
	}
	kv, err := js.KeyValue(ctx, natsource.TopicsBucket)
	if err != nil {
		return err
	}
	for _, key := range slices.Sorted(maps.Keys(c.Topics)) {
		if _, err := kv.Put(ctx, key, c.Topics[key]); err != nil {
			return err
		}
	}
	for i := range c.Streams {
		if err := log(ctx, js, from, &c.Streams[i], r); err != nil {
			return fmt.Errorf("restore %s: %w", c.Streams[i].Config.Name, err)
		}
	}
	return nil
}

// log makes a partition's log with its messages, under the sequences that they had.
func log(ctx context.Context, js jetstream.JetStream, from *blob.Bucket, s *Stream, r *Restored) error {
	cfg := s.Config
	cfg.Replicas, cfg.AllowDirect, cfg.FirstSeq = 1, true, max(s.First, 1)
	cfg.Metadata = maps.Clone(cfg.Metadata)
	maps.DeleteFunc(cfg.Metadata, func(k, _ string) bool { return strings.HasPrefix(k, "_nats.") })
	if _, err := js.CreateStream(ctx, cfg); err != nil {
		return err
	}
	var acks []jetstream.PubAckFuture
	settle := func() error {
		for _, a := range acks {
			select {
			case <-a.Ok():
			case err := <-a.Err():
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		acks = acks[:0]
		return nil
	}
	for _, g := range s.Segments {
		in, err := from.NewReader(ctx, g.Name, nil)
		if err != nil {
			return snapshot.StoreError("read", g.Name, err)
		}
		err = readSegment(in, g, func(m message) error {
			if m.seq < s.First || m.seq >= s.Next {
				return nil
			}
			h := nats.Header{natsource.AppendedHeader: {strconv.FormatInt(m.at.UnixNano(), 10)}}
			if m.write != "" {
				h.Set(source.WriteHeader, m.write)
			}
			a, err := js.PublishMsgAsync(&nats.Msg{Subject: m.subject, Data: m.data, Header: h})
			if err != nil {
				return err
			}
			acks = append(acks, a)
			r.Messages, r.Bytes = r.Messages+1, r.Bytes+int64(len(m.write)+len(m.data))
			if len(acks) < inFlight {
				return nil
			}
			return settle()
		})
		if err = errors.Join(err, in.Close()); err != nil {
			return err
		}
	}
	return settle()
}

// syncTree has every file below dir on disk.
func syncTree(dir string) error {
	return filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		return errors.Join(f.Sync(), f.Close())
	})
}
