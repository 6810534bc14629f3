package pipe

import (
	"context"
	"sync"

	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// copiedKeys is the set of record keys that a pipe with a WHERE clause has ever copied from a table's change stream. If WHERE excludes a
// record, the pipe writes it as a delete only if its key is in the set. A delete for a row that was never copied could remove a different
// row that has the same values in the selected key columns.
//
// The set holds hashes, and never shrinks. The pipe's goroutines share it, and restore it from the target topic. It is nil for a pipe
// without WHERE, and for one that does not date its deletes.
type copiedKeys struct {
	mu                       sync.Mutex
	hashes                   map[int64]struct{}
	scannedOffsetByPartition map[int]int64 // offset up to which catchUp has read each partition of the target
	targetHasUnknownKeys     bool          // whether the target has, or had, rows whose keys are not known
}

func newCopiedKeys(r *Reads) *copiedKeys {
	if r.Where == "" || !r.datesDeletes() {
		return nil
	}
	return &copiedKeys{hashes: map[int64]struct{}{}, scannedOffsetByPartition: map[int]int64{}}
}

func (k *copiedKeys) add(key int64) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.hashes[key] = struct{}{}
}

// mayHold reports whether the pipe may already have copied a row with the key of ch, so that a delete of that key must be written.
func (k *copiedKeys) mayHold(ch *rowChange) bool {
	if ch.keyHash == 0 {
		return ch.operation == "u" || ch.operation == "d"
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	_, copied := k.hashes[ch.keyHash]
	return copied || (k.targetHasUnknownKeys && ch.operation != "c")
}

// catchUp adds the keys that other processes have written to the target.
func (k *copiedKeys) catchUp(ctx context.Context, target source.Topic) error {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	info, err := target.Info(ctx)
	if err != nil {
		return err
	}
	for p, first := range info.First {
		k.targetHasUnknownKeys = k.targetHasUnknownKeys || first > k.scannedOffsetByPartition[p]
		for b, err := range source.Scan(ctx, target, p, tidemill.Range{First: max(first, k.scannedOffsetByPartition[p]), Next: info.Next[p]}, chunkRows) {
			if err != nil {
				return err
			}
			hashes, ok := columnByName(b.Rows, lookup.KeyHashColumn).(*array.Int64)
			k.targetHasUnknownKeys = k.targetHasUnknownKeys || !ok || hashes.NullN() > 0 || len(b.Bad) > 0
			for i := 0; ok && i < hashes.Len(); i++ {
				k.hashes[hashes.Value(i)] = struct{}{}
			}
			k.scannedOffsetByPartition[p] = b.Range.Next
		}
	}
	return nil
}
