package produce

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// Limits on the appends that are in flight at once. The limit on bytes keeps large appends from timing out behind each
// other on a slow connection.
const (
	maxAppendsInFlight = 128
	maxBytesInFlight   = 2 << 20
)

// lastWriteTime is the Time of the latest write of this process.
var lastWriteTime atomic.Int64

// nextWriteTimestamp returns the current time in Unix nanoseconds, raised if necessary to be later than the previous write.
func nextWriteTimestamp() int64 {
	for {
		last := lastWriteTime.Load()
		if next := max(last+1, time.Now().UnixNano()); lastWriteTime.CompareAndSwap(last, next) {
			return next
		}
	}
}

// chunkWriter appends the rows of one chunk, with one goroutine per partition.
type chunkWriter struct {
	r       *runner
	c       file.Chunk
	byPart  [][]int // for each partition, the rows of the chunk that are still to be appended
	batch   int     // maximum number of rows in one append
	time    int64   // value for source.Write.Time
	of      int32   // number of rows in the whole write (source.Write.Of); 0 if the topic has one partition and needs no stamp
	numbers []int32 // for each row of the chunk, its index within the write
	waiting func()  // calls Config.Waiting once for all appends; may be nil

	failed atomic.Bool // set once an append has failed, so that no further one starts
}

// appendMissingRows appends, as one source.Write, the rows of a chunk that the topic does not have yet.
func (r *runner) appendMissingRows(ctx context.Context, deal partitioner, c file.Chunk) error {
	if w := r.newChunkWriter(deal, c); w != nil {
		return w.run(ctx)
	}
	return ctx.Err()
}

// newChunkWriter returns the writer of the rows of a chunk that the topic does not have yet, or nil if there are none.
func (r *runner) newChunkWriter(deal partitioner, c file.Chunk) *chunkWriter {
	from := make([]int64, len(r.from))
	for p, m := range r.from {
		from[p] = m.row
	}
	byPart, skipped := deal.partitionRows(c.Rows, c.First, from)
	r.res.Skipped += skipped
	n := c.Rows.NumRows() - skipped
	if n == 0 {
		return nil
	}
	w := &chunkWriter{r: r, c: c, byPart: byPart, batch: r.cfg.BatchRows}
	if r.info.Partitions > 1 {
		w.of, w.numbers = int32(n), numberRowsInInputOrder(byPart, c.Rows.NumRows())
		w.batch = min(w.batch, source.MaxWriteRows)
	}
	return w
}

// numberRowsInInputOrder numbers the rows that byPart lists, from 0 and in input order. The input has n rows.
func numberRowsInInputOrder(byPart [][]int, n int64) []int32 {
	numbers := make([]int32, n)
	for _, idx := range byPart {
		for _, i := range idx {
			numbers[i] = 1
		}
	}
	next := int32(0)
	for i, listed := range numbers {
		numbers[i] = next
		next += listed
	}
	return numbers
}

// run appends the rows w.byPart[p] to each partition p. After an error it lets the appends in flight finish, so that the
// Result counts them.
func (w *chunkWriter) run(ctx context.Context) error {
	byPart, longest, all := w.byPart, 0, 0
	for _, idx := range byPart {
		longest, all = max(longest, len(idx)), all+len(idx)
	}
	if all == 0 {
		return nil
	}
	if err := w.r.waitForRateLimit(ctx, int64(all)); err != nil {
		return err
	}
	w.stamp()
	waiting, stopWaiting := w.r.waitingOnce()
	defer stopWaiting()
	w.waiting = waiting
	if longest == all { // one partition gets all rows, so a goroutine would only add to the cost
		p := slices.IndexFunc(byPart, func(idx []int) bool { return len(idx) > 0 })
		return w.appendToPartition(ctx, p, byPart[p])
	}
	// Size also makes Arrow cache the columns' null counts, which the goroutines would otherwise race to do.
	rowBytes := rows.Size(w.c.Rows)/int(w.c.Rows.NumRows()) + 1
	appendBytes := min(w.r.cfg.BatchBytes, rowBytes*min(longest, w.batch))
	var g errgroup.Group
	g.SetLimit(max(1, min(maxAppendsInFlight, maxBytesInFlight/appendBytes)))
	for p, idx := range byPart {
		if len(idx) > 0 {
			g.Go(func() error { return w.appendToPartition(ctx, p, idx) })
		}
	}
	return g.Wait()
}

// waitingOnce returns a function that calls Config.Waiting once for several appends, or nil. stop waits for a running call to return.
func (r *runner) waitingOnce() (waiting, stop func()) {
	if r.cfg.Waiting == nil {
		return nil, func() {}
	}
	var once sync.Once
	return func() { once.Do(r.cfg.Waiting) }, func() { once.Do(func() {}) }
}

// stamp gives the write its time, unless it has one.
func (w *chunkWriter) stamp() {
	if w.of > 0 && w.time == 0 {
		w.time = nextWriteTimestamp()
	}
}

// errOtherFailed ends the appends to a partition after one to another partition has failed.
var errOtherFailed = errors.New("another append has failed")

// appendToPartition adds the rows idx of the chunk to partition p, until an append to any partition fails.
func (w *chunkWriter) appendToPartition(ctx context.Context, p int, idx []int) error {
	err := w.forEachPiece(idx, func(piece arrow.RecordBatch, idx []int) error {
		switch {
		case w.failed.Load():
			return errOtherFailed
		case w.r.events:
			return w.appendAndCountRows(ctx, p, piece, idx, "")
		}
		return w.appendIdempotently(ctx, p, piece, idx)
	})
	if err == nil || errors.Is(err, errOtherFailed) {
		return nil
	}
	w.failed.Store(true)
	return err
}

// forEachPiece calls f with the rows idx of the chunk, in pieces within the limits of one append, and with the indexes of each piece.
func (w *chunkWriter) forEachPiece(idx []int, f func(piece arrow.RecordBatch, idx []int) error) error {
	for idx := range slices.Chunk(idx, w.batch) {
		part, err := rows.TakeByIndex(w.c.Rows, idx, w.r.cfg.Read.Mem)
		if err != nil {
			return fmt.Errorf("%s: %w", w.r.in.name, err)
		}
		pieces := rows.Split(part, w.r.cfg.BatchBytes)
		part.Release()
		for _, piece := range pieces {
			if err == nil {
				n := piece.NumRows()
				err, idx = f(piece, idx[:n]), idx[n:]
			}
			piece.Release()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// appendIdempotently appends piece, the rows idx of the chunk, to partition p under a key. It skips the rows that another run of
// the same input has added meanwhile.
func (w *chunkWriter) appendIdempotently(ctx context.Context, p int, piece arrow.RecordBatch, idx []int) error {
	r, first := w.r, w.c.First
	// The key's number is the mark after the piece's last row. The key also names the last known key as its
	// predecessor, so that a run with different batch boundaries cannot add a row again.
	end := r.progressMarkAfterRow(w.c, idx[len(idx)-1])
	key := source.Key{Prefix: r.in.prefix, Number: end.number}
	for {
		at, there := r.at[p], 0 // only this goroutine changes r.at[p]
		for there < len(idx) && first+int64(idx[there]) < at.row {
			there++
		}
		if there == len(idx) {
			w.advanceProgressMark(p, at, there)
			return nil
		}
		key.After = at.number
		rest := rows.Slice(piece, int64(there), int64(len(idx)))
		err := w.appendAndCountRows(ctx, p, rest, idx[there:], key.String())
		rest.Release()
		if err == nil {
			w.advanceProgressMark(p, end, there)
			return nil
		}
		if errors.Is(err, tidemill.ErrConflict) || errors.Is(err, tidemill.ErrExists) {
			last, lerr := r.lastProgressMark(ctx, p)
			if lerr == nil && last.row > at.row {
				if lerr = w.noteConcurrentAppend(p, last); lerr != nil {
					return lerr
				}
				continue
			}
			err = errors.Join(err, lerr)
		}
		return fmt.Errorf("row %d of %s: %w", first+int64(idx[there]), r.in.name, err)
	}
}

// advanceProgressMark records that partition p holds the input up to m, and counts the rows that were skipped.
func (w *chunkWriter) advanceProgressMark(p int, m progressMark, skipped int) {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	w.r.at[p] = m
	w.r.res.Skipped += int64(skipped)
}

// noteConcurrentAppend records that a concurrent run has already appended the input to partition p, up to the mark m. It fails if
// that run's rows differ from this one's.
func (w *chunkWriter) noteConcurrentAppend(p int, m progressMark) error {
	w.r.mu.Lock()
	defer w.r.mu.Unlock()
	w.r.at[p], w.r.from[p] = m, m
	if w.r.checkMark != nil {
		return w.r.checkMark(m)
	}
	return w.r.verifyRowChecksums(w.c)
}

// write returns the source.Write of the rows idx of the chunk.
func (w *chunkWriter) write(idx []int) source.Write {
	write := source.Write{Time: w.time, Of: w.of}
	if w.of > 0 {
		write.Index = make([]int32, len(idx))
		for k, i := range idx {
			write.Index[k] = w.numbers[i]
		}
	}
	return write
}

// appendAndCountRows appends rec, the rows idx of the chunk, to partition p and counts them in the Result.
func (w *chunkWriter) appendAndCountRows(ctx context.Context, p int, rec arrow.RecordBatch, idx []int, key string) error {
	got, err := callWithTimeout(ctx, w.r.cfg.Timeout, w.waiting, func(ctx context.Context) (tidemill.Range, error) {
		return source.AppendWithWriteHeader(ctx, w.r.topic, p, rec, key, w.write(idx))
	})
	if err == nil {
		w.r.countAppend(p, rec.NumRows(), got.Next)
	}
	return err
}

// countAppend adds an append of n rows to the Result. next is the offset after them in partition p.
func (r *runner) countAppend(p int, n, next int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.res.Appends++
	r.res.Rows += n
	r.res.Next[p] = max(r.res.Next[p], next)
}
