package pipe

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// This file saves and loads a pipe's exact windows. Rereading one window of rows cannot restore them, because LAG reads rows of any
// age, and because the rows need not be sorted. windowed/exact_checkpoint.go has the format.

const (
	windowCheckpointFormat = 1
	// savePauseFactor is the pause after a checkpoint, as a multiple of the time that it took. No rows are processed during that time.
	savePauseFactor = 50
)

// windowCheckpointHeader is the first value of a checkpoint.
type windowCheckpointHeader struct {
	Format int
	Origin tidemill.Cut // the oldest offsets of the source when the windows were begun
	Cut    tidemill.Cut // the windows hold the rows before it
}

// windowCheckpointOwner names the checkpoints of a pipe's windows. They outlast the pipe's end, so that it can be submitted again.
func (r *Record) windowCheckpointOwner() string { return snapshot.WindowsOwner + r.Name }

// checkpointNames returns the prefix of all checkpoints of the pipe, and the longer prefix of those that fit its statement.
func (w *windowSet) checkpointNames() (all, fitting string) {
	in := &w.q.rec.Reads
	meaning, _ := json.Marshal([]any{in.Identity, w.q.rec.Fills.Identity, in.Time, in.Columns, in.Where, in.Dedup, in.Lookups, in.Former}) // cannot fail
	all = snapshot.TableCheckpointPrefix(w.q.rec.windowCheckpointOwner())
	return all, all + snapshot.TableID(meaning) + "-"
}

// checkpointName returns the name of the checkpoint at a cut. Later checkpoints have greater names.
func (w *windowSet) checkpointName(cut tidemill.Cut) string {
	_, prefix := w.checkpointNames()
	return fmt.Sprintf("%s%020d", prefix, cut.Rows())
}

func (w *windowSet) listCheckpoints(ctx context.Context, prefix string) (names []string, err error) {
	objects, listErr := w.store.List(&blob.ListOptions{Prefix: prefix}).All(ctx)
	for o := range objects {
		names = append(names, o.Key)
	}
	return names, snapshot.WrapStoreError("list", prefix, listErr())
}

// loadCheckpoint sets the statement's state to the newest checkpoint that is not after a cut, and returns the checkpoint's cut. It
// returns nil if there is none. The source has the rows from first on.
func (w *windowSet) loadCheckpoint(ctx context.Context, first, upTo tidemill.Cut) (tidemill.Cut, error) {
	_, prefix := w.checkpointNames()
	names, err := w.listCheckpoints(ctx, prefix)
	if err != nil {
		return nil, err
	}
	begin := tidemill.Cut(w.q.spec.Stream.Offsets)
	lost := !isAtOrBefore(first, begin) && !isAtOrBefore(upTo, begin) // whether the source has dropped rows that the windows have had
	for _, name := range slices.Backward(names) {
		h, in, err := w.openCheckpoint(ctx, name)
		if err != nil {
			return nil, err
		}
		if len(h.Cut) > len(upTo) || !isAtOrBefore(h.Cut, upTo) {
			lost = lost || !isAtOrBefore(first, h.Origin)
			continue
		}
		for _, m := range w.statementStates() {
			if m.pages, err = m.plan.LoadPages(in); err != nil {
				return nil, fmt.Errorf("%s: %w: %w", name, tidemill.ErrCorrupt, err)
			}
		}
		zeros := make(tidemill.Cut, len(upTo))
		w.origin = h.Origin.Max(zeros)
		return h.Cut.Max(zeros), nil
	}
	if lost && w.q.windows.HasUnbounded() {
		return nil, tidemill.Invalid("the checkpoints %s* are missing or ahead of the pipe, and its source has dropped rows that its windows need", withoutCheckpoint, prefix)
	}
	return nil, nil
}

// withoutCheckpoint is the remedy for checkpoints that cannot be used.
const withoutCheckpoint = "restore another backup; or delete any such file, cancel the pipe and submit it again, with windows over the rows that its source still has"

// openCheckpoint returns the header of a checkpoint, and a decoder for the values that follow.
func (w *windowSet) openCheckpoint(ctx context.Context, name string) (h windowCheckpointHeader, _ *gob.Decoder, _ error) {
	data, err := w.store.ReadAll(ctx, name)
	if err = snapshot.WrapStoreError("read", name, err); errors.Is(err, tidemill.ErrNotFound) {
		return h, nil, fmt.Errorf("another process has replaced %s: %w", name, errRebuild)
	} else if err != nil {
		return h, nil, err
	}
	in, end := gob.NewDecoder(bytes.NewReader(data)), len(data)-crc32.Size
	if end < 0 || crc32.ChecksumIEEE(data[:end]) != binary.BigEndian.Uint32(data[end:]) || in.Decode(&h) != nil || h.Format != windowCheckpointFormat {
		return h, nil, tidemill.Invalid("the checkpoint %s of the pipe's windows is damaged", withoutCheckpoint, name)
	}
	return h, in, nil
}

// saveCheckpoint writes the statement's state, and returns its cut. It returns nil if the state has not changed, or is not complete.
func (w *windowSet) saveCheckpoint(ctx context.Context) (tidemill.Cut, error) {
	w.stateMu.Lock()
	defer w.stateMu.Unlock()
	if w.complete == nil || slices.Equal(w.complete, w.lastSaved) {
		return nil, nil
	}
	name := w.checkpointName(w.complete)
	writing, abort := context.WithCancel(ctx)
	defer abort()
	file, err := w.store.NewWriter(writing, name, nil)
	if err != nil {
		return nil, snapshot.WrapStoreError("write", name, err)
	}
	sum := crc32.NewIEEE()
	out := gob.NewEncoder(io.MultiWriter(file, sum))
	err = out.Encode(windowCheckpointHeader{Format: windowCheckpointFormat, Origin: w.origin, Cut: w.complete})
	for _, m := range w.statementStates() {
		if err == nil {
			err = m.pages.Save(out)
		}
	}
	if err == nil {
		_, err = file.Write(sum.Sum(nil))
	}
	if err != nil {
		abort()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, snapshot.WrapStoreError("write", name, err)
	}
	w.lastSaved = w.complete
	return w.complete, nil
}

// relyOnCheckpoint lets go of the rows and the checkpoints before the one at a cut. Every restart must begin at or after that cut.
func (w *windowSet) relyOnCheckpoint(ctx context.Context, cut tidemill.Cut) error {
	w.rereadFrom.Store(&cut)
	all, fitting := w.checkpointNames()
	names, err := w.listCheckpoints(ctx, all)
	for _, name := range names {
		if strings.HasPrefix(name, fitting) && name >= w.checkpointName(cut) {
			continue
		}
		if failed := snapshot.WrapStoreError("delete", name, w.store.Delete(ctx, name)); !errors.Is(failed, tidemill.ErrNotFound) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// neededFrom returns the offsets from which a restart would reread the source for the exact windows, or nil if there are none. w may be nil.
func (w *windowSet) neededFrom(partitions int) tidemill.Cut {
	if !w.isExact() {
		return nil
	}
	from := make(tidemill.Cut, partitions)
	if known := w.rereadFrom.Load(); known != nil {
		copy(from, *known)
	}
	return from
}

// saveWindows writes checkpoints of the exact windows until ctx ends, and a last one then. The windows are ahead of the pipe's
// position, so a checkpoint replaces the earlier ones only once the record has caught up with it.
func (r *pipeRunner) saveWindows(ctx context.Context, w *windowSet, agreed *agreedOrder) {
	var (
		newest tidemill.Cut // the checkpoint that a restart cannot use yet; may be nil
		due    time.Time
	)
	for retry.Sleep(ctx, checkpointEvery) {
		var err error
		if newest != nil {
			var rec *Record
			if rec, _, err = r.t.readRecord(ctx, r.rec.Name); err == nil && rec.Lineage == r.rec.Lineage && isAtOrBefore(newest, agreed.resumeCut(rec.Cut.Max(make(tidemill.Cut, len(newest))))) {
				newest, err = nil, w.relyOnCheckpoint(ctx, newest)
			}
		}
		if began := time.Now(); err == nil && newest == nil && !began.Before(due) {
			newest, err = w.saveCheckpoint(ctx)
			due = time.Now().Add(savePauseFactor * time.Since(began))
		}
		if err != nil && ctx.Err() == nil {
			r.log.Warn("the checkpoint of the windows was not replaced, so the source retains more rows", "err", err)
		}
	}
	last, stop := context.WithTimeout(context.WithoutCancel(ctx), finalWriteTimeout)
	defer stop()
	if rec, _, err := r.t.readRecord(last, r.rec.Name); err == nil && rec.Lineage == r.rec.Lineage { // a deleted pipe must leave nothing behind
		_, _ = w.saveCheckpoint(last) // if this fails, a restart uses an earlier checkpoint
	}
}
