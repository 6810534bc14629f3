package trainer

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// shakyStore is a store that can be read only while up is true.
type shakyStore struct {
	driver.Bucket
	in *blob.Bucket
	up atomic.Bool
}

func (s *shakyStore) ErrorCode(err error) gcerrors.ErrorCode { return gcerrors.Code(err) }
func (s *shakyStore) ErrorAs(error, any) bool                { return false }
func (s *shakyStore) As(any) bool                            { return false }
func (s *shakyStore) Close() error                           { return s.in.Close() }

func (s *shakyStore) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	if !s.up.Load() {
		return nil, tidemill.ErrUnavailable
	}
	page := &driver.ListPage{}
	for it := s.in.List(&blob.ListOptions{Prefix: opts.Prefix}); ; {
		o, err := it.Next(ctx)
		if errors.Is(err, io.EOF) {
			return page, nil
		}
		if err != nil {
			return nil, err
		}
		page.Objects = append(page.Objects, &driver.ListObject{Key: o.Key})
	}
}

func (s *shakyStore) Attributes(ctx context.Context, name string) (*driver.Attributes, error) {
	_, err := s.in.Attributes(ctx, name)
	return &driver.Attributes{}, err
}

type storeReader struct{ *blob.Reader }

func (r storeReader) As(any) bool { return false }
func (r storeReader) Attributes() *driver.ReaderAttributes {
	return &driver.ReaderAttributes{Size: r.Size()}
}

func (s *shakyStore) NewRangeReader(ctx context.Context, name string, offset, length int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	r, err := s.in.NewRangeReader(ctx, name, offset, length, nil)
	return storeReader{r}, err
}

// The work that a previous leader left undone is completed, even if the store is unavailable when the job is first
// examined.
func TestLeftoversOutlastAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &shakyStore{in: memblob.OpenBucket(nil)}
		b := blob.NewBucket(store)
		defer b.Close()
		stream := mem.New(mem.Config{})
		defer stream.Close()
		if _, err := stream.Create(t.Context(), "m", 1, predicttest.Schema()); err != nil {
			t.Fatal(err)
		}
		tr, stop := leads(t, Config{Bucket: b, Source: stream}, ended(t, store.in, tidemill.JobCancelled))
		defer stop()
		if !tr.Busy("m") {
			t.Error("it is said that nothing is left to do, and nobody can know")
		}
		store.up.Store(true)
		retry.Sleep(t.Context(), time.Minute)
		if topics, err := stream.Topics(t.Context()); err != nil || !slices.Contains(topics, deadletter.TopicName("m")) || tr.Busy("m") {
			t.Errorf("topics %v, busy %v: %v", topics, tr.Busy("m"), err)
		}
	})
}

// A version counts as judged once it has a decision and, if it was published, a champion record. That holds even if
// another version serves by now.
func TestJudged(t *testing.T) {
	b := memblob.OpenBucket(nil)
	defer b.Close()
	tr := New(Config{Bucket: b})
	a := ended(t, b, tidemill.JobFinished)
	champions, err := registry.ChampionChain(b, "m")
	if err != nil {
		t.Fatal(err)
	}
	version := func(n int64) error {
		f := predicttest.RandomVersionFiles(t, "m", n)
		f.Version.Snapshot = 1
		return snapshot.WriteVersion(t.Context(), b, f)
	}
	decide := func(n int64, decision string) error {
		_, err := registry.WriteDecision(t.Context(), b, tidemill.Decision{Model: "m", Version: n, Decision: decision, By: "gate"})
		return err
	}
	crown := func(seq, n int64) error {
		return registry.AppendChampion(t.Context(), champions, tidemill.Champion{Model: "m", Seq: seq, Version: n, Kind: "gate", By: "gate"})
	}
	for _, c := range []struct {
		after string
		do    func() error
		left  bool
	}{
		{"no version", func() error { return nil }, true},
		{"a version", func() error { return version(1) }, true},
		{"the decision to publish it", func() error { return decide(1, tidemill.Published) }, true},
		{"its champion record", func() error { return crown(1, 1) }, false},
		{"another version", func() error { return version(2) }, true},
		{"the decision to publish that", func() error { return decide(2, tidemill.Published) }, true},
		{"a newer one that is rejected", func() error { return errors.Join(version(3), decide(3, tidemill.Rejected)) }, true},
		{"the champion record", func() error { return crown(2, 2) }, false},
		{"a rollback", func() error { return crown(3, 1) }, false},
		{"a version that is held", func() error { return errors.Join(version(4), decide(4, tidemill.Held)) }, false},
	} {
		if err := c.do(); err != nil {
			t.Fatal(err)
		}
		if left, err := unfinishedWorkOf(t.Context(), tr.cfg.Bucket, &a); err != nil || (left.judge != nil) != c.left {
			t.Errorf("after %s: left to judge: %v, want %v: %v", c.after, left.judge != nil, c.left, err)
		}
	}
}
