package serving

import (
	"context"
	"errors"
	"fmt"
	"io"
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
	"github.com/tidemill/tidemill/internal/system/retry"
)

// counted is a store that counts reads and can simulate an outage.
type counted struct {
	driver.Bucket // always nil; the tests call only the methods that this type overrides
	in            *blob.Bucket
	asked         atomic.Int64
	away          atomic.Bool
}

var errAway = errors.New("the store does not answer")

func (c *counted) countRead() error {
	c.asked.Add(1)
	if c.away.Load() {
		return errAway
	}
	return nil
}

func (c *counted) ErrorCode(err error) gcerrors.ErrorCode { return gcerrors.Code(err) }
func (c *counted) ErrorAs(error, any) bool                { return false }
func (c *counted) Close() error                           { return nil }

func (c *counted) ListPaged(ctx context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	if err := c.countRead(); err != nil {
		return nil, err
	}
	page := &driver.ListPage{}
	for it := c.in.List(&blob.ListOptions{Prefix: opts.Prefix, Delimiter: opts.Delimiter}); ; {
		o, err := it.Next(ctx)
		if errors.Is(err, io.EOF) {
			return page, nil
		}
		if err != nil {
			return nil, err
		}
		page.Objects = append(page.Objects, &driver.ListObject{Key: o.Key, IsDir: o.IsDir, Size: o.Size, ModTime: o.ModTime})
	}
}

func (c *counted) Attributes(ctx context.Context, name string) (*driver.Attributes, error) {
	if err := c.countRead(); err != nil {
		return nil, err
	}
	a, err := c.in.Attributes(ctx, name)
	if err != nil {
		return nil, err
	}
	return &driver.Attributes{Size: a.Size, ModTime: a.ModTime}, nil
}

type countedReader struct{ *blob.Reader }

func (countedReader) As(any) bool { return false }
func (r countedReader) Attributes() *driver.ReaderAttributes {
	return &driver.ReaderAttributes{Size: r.Size()}
}

func (c *counted) NewRangeReader(ctx context.Context, name string, offset, length int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	if err := c.countRead(); err != nil {
		return nil, err
	}
	r, err := c.in.NewRangeReader(ctx, name, offset, length, nil)
	if err != nil {
		return nil, err
	}
	return countedReader{r}, nil
}

// A replica that gets hints about new versions rarely polls the store for unchanged models.
func TestIdleModelsCostLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const models = 20
		store := &counted{in: memblob.OpenBucket(nil)}
		defer store.in.Close()
		for i := range models {
			name := fmt.Sprintf("m%d", i)
			if err := snapshot.WriteVersion(t.Context(), store.in, predicttest.RandomVersionFiles(t, name, 1)); err != nil {
				t.Fatal(err)
			}
			c, err := registry.ChampionChain(store.in, name)
			if err == nil {
				err = registry.AppendChampion(t.Context(), c, tidemill.Champion{Model: name, Seq: 1, Version: 1, Kind: "gate", By: "gate", Why: "test"})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		b := blob.NewBucket(store)
		defer b.Close()
		// This is the configuration of a node that receives hints about champions.
		w := start(t, Config{Store: b, Poll: 250 * time.Millisecond, Idle: 10 * time.Second})
		for range models {
			<-w.live
		}
		retry.Sleep(t.Context(), time.Minute)
		before := store.asked.Load()
		retry.Sleep(t.Context(), 10*time.Minute)
		if each := float64(store.asked.Load()-before) / models / 10; each > 30 {
			t.Errorf("the store is asked %.0f times a minute about each idle model", each)
		}
	})
}
