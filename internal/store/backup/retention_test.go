package backup_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/blob/memblob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/backup"
)

var chain = []string{"jobs/m/1.json", "jobs/m/2.json", "jobs/m/3.json"}

// retainedStore holds chain. Its first two records are deleted after the first has been read, and before the second is.
type retainedStore struct {
	driver.Bucket
	deleted atomic.Bool
}

func (*retainedStore) ErrorCode(error) gcerrors.ErrorCode { return gcerrors.NotFound }
func (*retainedStore) Close() error                       { return nil }

func (s *retainedStore) ListPaged(_ context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	page := &driver.ListPage{}
	for i, name := range chain {
		if strings.HasPrefix(name, opts.Prefix) && (i == 2 || !s.deleted.Load()) {
			page.Objects = append(page.Objects, &driver.ListObject{Key: name, Size: 1})
		}
	}
	return page, nil
}

func (s *retainedStore) NewRangeReader(_ context.Context, name string, _, _ int64, _ *driver.ReaderOptions) (driver.Reader, error) {
	if name == chain[1] {
		s.deleted.Store(true)
		return nil, tidemill.ErrNotFound
	}
	return oneByte{io.NopCloser(strings.NewReader("x"))}, nil
}

type oneByte struct{ io.ReadCloser }

func (oneByte) Attributes() *driver.ReaderAttributes { return &driver.ReaderAttributes{Size: 1} }
func (oneByte) As(any) bool                          { return false }

// If retention deletes the oldest records of a chain while they are copied, the backup's chain has no gap.
func TestBackupDuringRetention(t *testing.T) {
	own, to := blob.NewBucket(&retainedStore{}), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	c := open(t, t.TempDir(), own)
	c.add("", 1)
	c.take(to)
	cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
	must(t, err)
	if got := slices.Sorted(maps.Keys(cut.Store)); !slices.Equal(got, chain[2:]) {
		t.Errorf("the backup has %v", got)
	}
}

// replacedCheckpointStore holds one checkpoint of a pipe's windows, which is replaced whenever the models are listed.
type replacedCheckpointStore struct {
	retainedStore
	number atomic.Int64
}

func (s *replacedCheckpointStore) ListPaged(_ context.Context, opts *driver.ListOptions) (*driver.ListPage, error) {
	if opts.Prefix == "models/" {
		s.number.Add(1)
	}
	page := &driver.ListPage{}
	if name := fmt.Sprintf("tables/windows-p/id-%d", s.number.Load()); strings.HasPrefix(name, opts.Prefix) {
		page.Objects = append(page.Objects, &driver.ListObject{Key: name, Size: 1})
	}
	return page, nil
}

// A backup has the checkpoint that a pipe had before its record was copied.
func TestBackupWhileCheckpointsAreReplaced(t *testing.T) {
	own, to := blob.NewBucket(&replacedCheckpointStore{}), memblob.OpenBucket(nil)
	defer own.Close()
	defer to.Close()
	open(t, t.TempDir(), own).take(to)
	cut, err := backup.NewestAsOf(t.Context(), to, time.Time{})
	must(t, err)
	if got := slices.Collect(maps.Keys(cut.Store)); !slices.Equal(got, []string{"tables/windows-p/id-0"}) {
		t.Errorf("the backup has %v", got)
	}
}
