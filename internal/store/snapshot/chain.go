package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// Chain is a sequence of create-only records numbered 1, 2, 3, … without a gap, each a blob
// named prefix + nine digits + suffix. Appending a record is a commit: of two writers that
// append the same number, exactly one succeeds. Old records may be removed from the front;
// the last one never is.
//
// A Chain is safe for concurrent use, by any number of processes on one store.
type Chain struct {
	bucket         *blob.Bucket
	prefix, suffix string

	mu   sync.Mutex
	last int64 // highest record number known to have existed; 0 if none is known
}

// NewChain returns the chain of records named prefix + nine digits + suffix. It reads nothing.
func NewChain(b *blob.Bucket, prefix, suffix string) *Chain {
	return &Chain{bucket: b, prefix: prefix, suffix: suffix}
}

// Name returns the name of record n's blob.
func (c *Chain) Name(n int64) string { return c.prefix + Number(n) + c.suffix }

// Last returns the number and bytes of the last record, or 0 and nil if the chain is empty. The first call lists the
// whole chain and returns tidemill.ErrCorrupt if it has a gap. Later calls check only for successors, so polling costs
// one existence check.
func (c *Chain) Last(ctx context.Context) (int64, []byte, error) {
	c.mu.Lock()
	n := c.last
	c.mu.Unlock()
	for tries := 0; ; tries++ {
		if n == 0 {
			all, err := c.List(ctx, 0)
			if err != nil || len(all) == 0 {
				return 0, nil, err
			}
			n = all[len(all)-1]
		}
		for {
			ok, err := c.bucket.Exists(ctx, c.Name(n+1))
			if err != nil {
				return 0, nil, WrapStoreError("look for", c.Name(n+1), err)
			}
			if !ok {
				break
			}
			n++
		}
		data, err := c.Read(ctx, n)
		if err == nil {
			c.HintRecordExists(n)
			return n, data, nil
		}
		if !errors.Is(err, tidemill.ErrNotFound) {
			return 0, nil, err
		}
		// Record n existed earlier. Either the front of the chain was removed past n since the last call, or the last
		// record was deleted.
		all, err := c.List(ctx, 0)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
			return 0, nil, err
		}
		if err != nil || len(all) == 0 || all[len(all)-1] <= n || tries == 10 {
			return 0, nil, errors.Join(fmt.Errorf("chain is %w: its last record, %s, was removed", tidemill.ErrCorrupt, c.Name(n)), err)
		}
		n = 0
	}
}

// HintRecordExists notes that record n exists or once existed. Last then starts at n instead of listing all records.
func (c *Chain) HintRecordExists(n int64) {
	c.mu.Lock()
	c.last = max(c.last, n)
	c.mu.Unlock()
}

// Read returns the bytes of record n, or tidemill.ErrNotFound.
func (c *Chain) Read(ctx context.Context, n int64) ([]byte, error) {
	if n < 1 || n > maxNumber {
		return nil, fmt.Errorf("read record %d: %w", n, tidemill.ErrNotFound)
	}
	return readBlobWithLimit(ctx, c.bucket, c.Name(n), maxRecord)
}

// Append creates record n. Unless n is 1, its predecessor must exist. Otherwise Append returns tidemill.ErrInvalid for
// a wrong n, or tidemill.ErrCorrupt if the store has lost the predecessor.
//
// tidemill.ErrExists means that record n already exists; the caller should read it before deciding how to continue.
// After tidemill.ErrUnavailable or a context error the record may or may not have been created, so the caller must
// first read it to find out.
func (c *Chain) Append(ctx context.Context, n int64, record []byte) error {
	if n < 1 || n > maxNumber {
		return tidemill.Invalid("record number %d is out of range", "use a number from 1 to 999999999", n)
	}
	if n == 1 {
		// The caller saw an empty chain, but other writers may since have appended records and removed the oldest ones.
		if all, err := c.List(ctx, 0); err != nil {
			return err
		} else if len(all) > 0 {
			return fmt.Errorf("create blob %s: %w", c.Name(n), tidemill.ErrExists)
		}
	} else {
		ok, err := c.bucket.Exists(ctx, c.Name(n-1))
		if err != nil {
			return WrapStoreError("look for", c.Name(n-1), err)
		}
		if !ok {
			// The chain may have grown, and its oldest records, including n-1, may have been removed.
			if all, err := c.List(ctx, n); err != nil {
				return err
			} else if len(all) > 0 {
				return fmt.Errorf("create blob %s: %w", c.Name(n), tidemill.ErrExists)
			}
			c.mu.Lock()
			seen := c.last
			c.mu.Unlock()
			if seen >= n-1 {
				return fmt.Errorf("chain is %w: the store has lost its last record, %s", tidemill.ErrCorrupt, c.Name(n-1))
			}
			return tidemill.Invalid("record %d cannot be appended: record %d does not exist", "read the chain's last record again", n, n-1)
		}
	}
	if err := Create(ctx, c.bucket, c.Name(n), record); err != nil {
		return err
	}
	c.HintRecordExists(n)
	return nil
}

// AppendUnique is Append for a record that no other writer can produce, because it contains the time of the call. It also
// succeeds if record n exists with the same bytes: the store has then repeated a write whose response was lost.
func (c *Chain) AppendUnique(ctx context.Context, n int64, record []byte) error {
	return acceptOwnWrite(ctx, c.bucket, c.Name(n), record, c.Append(ctx, n, record))
}

// acceptOwnWrite returns err, the result of creating a blob, or nil if the blob exists with the given bytes.
func acceptOwnWrite(ctx context.Context, b *blob.Bucket, name string, data []byte, err error) error {
	if !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	stored, readErr := readBlobWithLimit(ctx, b, name, int64(len(data)))
	switch {
	case readErr != nil && !retry.IsDataLoss(readErr):
		return readErr
	case bytes.Equal(stored, data):
		return nil
	}
	return err
}

// List returns the numbers of all records from number from on, ascending. A gap between them
// wraps tidemill.ErrCorrupt and names the missing record.
func (c *Chain) List(ctx context.Context, from int64) ([]int64, error) {
	var gap int64 // missing record number found by the previous listing
	for {
		all, err := c.recordNumbers(ctx)
		if err != nil {
			return nil, err
		}
		at, _ := slices.BinarySearch(all, from)
		all = all[at:]
		i := 1
		for i < len(all) && all[i] == all[i-1]+1 {
			i++
		}
		if i >= len(all) {
			return all, nil
		}
		// A listing is not atomic. While another process removes old records, one record may be listed and its
		// successor removed, which looks like a gap. A real gap shows up again in the next listing.
		missing := all[i-1] + 1
		if missing == gap {
			return all[:i], fmt.Errorf("chain is %w: record %s is missing, and a later one exists", tidemill.ErrCorrupt, c.Name(missing))
		}
		gap = missing
	}
}

// DeleteUpTo deletes the records up to number n. It deletes the oldest first, so that an interruption leaves no gap, and
// never deletes the last record.
func (c *Chain) DeleteUpTo(ctx context.Context, n int64) error {
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return err
	}
	for _, have := range numbers[:max(0, len(numbers)-1)] {
		if have > n {
			break
		}
		if err := c.bucket.Delete(ctx, c.Name(have)); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return WrapStoreError("delete", c.Name(have), err)
		}
	}
	return nil
}

// recordNumbers returns the numbers of all records, ascending, whether or not some are missing.
func (c *Chain) recordNumbers(ctx context.Context) ([]int64, error) {
	var out []int64
	err := List(ctx, c.bucket, c.prefix, func(key string) error {
		digits, ok := strings.CutSuffix(strings.TrimPrefix(key, c.prefix), c.suffix)
		if n, valid := ParseRecordNumber(digits); ok && valid {
			out = append(out, n)
		}
		return nil
	})
	return out, err
}

// List calls f with the name of every blob under prefix, in order.
func List(ctx context.Context, b *blob.Bucket, prefix string, f func(key string) error) error {
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for obj := range objects {
		if obj.IsDir {
			continue
		}
		if err := f(obj.Key); err != nil {
			return err
		}
	}
	return WrapStoreError("list", prefix, listErr())
}

// Create writes a new blob. It returns tidemill.ErrExists if the blob already exists.
func Create(ctx context.Context, b *blob.Bucket, name string, data []byte) error {
	return wrapCreateError(name, b.WriteAll(ctx, name, data, &blob.WriterOptions{ContentType: contentType, IfNotExist: true}))
}

// contentType is set on every write so that the store does not have to detect it.
const contentType = "application/octet-stream"

// readBlobWithLimit returns the contents of a blob. It returns tidemill.ErrCorrupt if the blob's size in bytes exceeds the limit.
func readBlobWithLimit(ctx context.Context, b *blob.Bucket, name string, limit int64) ([]byte, error) {
	r, err := download.Open(ctx, b, name)
	if err != nil {
		return nil, WrapStoreError("read", name, err)
	}
	defer r.Close()
	if r.Size() > limit {
		return nil, CorruptError(name, "it has %d bytes, but at most %d are expected", r.Size(), limit)
	}
	data := make([]byte, r.Size())
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, WrapStoreError("read", name, err)
	}
	return data, nil
}
