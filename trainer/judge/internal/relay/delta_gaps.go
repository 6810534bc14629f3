package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file closes gaps between a stored version and the buffered deltas that should apply to it. A gap arises if the
// first replica came late, a delta was missed, or the job has a new leader. The deltas then begin at a later snapshot,
// from which the missing parameter rows are read.

// errAwaitsSnapshot is the reason for a gap that closes by itself. A young job nearly always has a snapshot under way, so
// such a gap is worth a warning only after quietGap, which is three times the default interval of snapshots.
var errAwaitsSnapshot = errors.New("they resume after the job's next snapshot")

const quietGap = 30 * time.Second

// isPassingGap reports whether an error of alignDeltasWithBase needs no warning yet. The caller holds r.work.
func (r *Relay) isPassingGap(err error) bool {
	return errors.Is(err, errAwaitsSnapshot) && time.Since(r.gapSince) < quietGap
}

// maxDeltaBytes returns the maximum size in bytes of the changes that live updates carry on top of a version.
func maxDeltaBytes(m *snapshot.VersionManifest) int64 {
	switch size := m.Weights(); {
	case !m.Thin || m.Spec.Gate.Every > 0:
		return delta.MaxBytes
	// A small model gets a higher limit, because its changes do not trigger an early version and the buffered deltas
	// may hold each row more than once.
	case size <= delta.MaxThinBytes:
		return max(delta.MaxThinBytes, 3*size)
	}
	return delta.MaxThinBytes
}

func (r *Relay) errTooManyChanges() error {
	return fmt.Errorf("more than %d MiB of weights have changed since that version; live updates resume with the next one", r.MaxBytes()>>20)
}

// Gap returns the reason why replicas get no live updates although the gate allows them, or "" if they get them.
func (r *Relay) Gap() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.gap
}

// setDeltaGapReason records err as the reason for a gap, or clears the gap if err is nil. The caller holds r.work.
func (r *Relay) setDeltaGapReason(err error) error {
	r.mu.Lock()
	began := err != nil && r.gap == ""
	r.gap = ""
	if err != nil {
		err = fmt.Errorf("live updates do not reach back to version %d: %w", r.base.version, err)
		r.gap = err.Error()
	}
	r.mu.Unlock()
	if began {
		r.gapSince = time.Now()
	}
	if began && r.cfg.GapBegan != nil {
		r.cfg.GapBegan()
	}
	return err
}

// alignDeltasWithBase makes the buffered deltas begin at the base version, if they may serve on top of it. d is the newest delta.
// The caller holds r.work.
func (r *Relay) alignDeltasWithBase(ctx context.Context, d *delta.Delta) error {
	r.mu.Lock()
	pieces := r.pieces
	r.mu.Unlock()
	b := &r.base
	switch {
	case !d.Fits(b.lineage, b.classes) || !b.serves && !b.shadow:
		return r.setDeltaGapReason(nil)
	case len(pieces) == 0: // the newest delta alone exceeded the size limit
		return r.setDeltaGapReason(r.errTooManyChanges())
	case delta.IsCutBetween(pieces[0].From, b.cut, b.cut):
		return r.setDeltaGapReason(nil)
	}
	if r.Gap() == "" {
		_ = r.setDeltaGapReason(errors.New("the missing rows are being read from a snapshot"))
	}
	m, at, err := r.newestSnapshotInBuffer(ctx, pieces)
	if err != nil {
		return r.setDeltaGapReason(err)
	}
	if m.MaxChangedRowBytes(b.snapshot) > r.MaxBytes() {
		return r.setDeltaGapReason(r.errTooManyChanges())
	}
	stored, err := r.loadBaseVersion(ctx)
	if err != nil {
		return r.setDeltaGapReason(err)
	}
	changes, err := snapshot.RowChangesSince(ctx, r.cfg.Bucket, m, b.snapshot, stored.Tables())
	if err != nil {
		return r.setDeltaGapReason(err)
	}
	bridge := &delta.Delta{Facts: delta.Facts{Generation: pieces[at].Generation, From: b.cut, Cut: m.Cut}}
	for _, c := range changes {
		bridge.Tables = append(bridge.Tables, delta.Table{Dim: c.Dim, IDs: c.IDs, Weights: c.Values, Gone: c.Gone})
	}
	joined, err := bridge.Then(pieces[at].Delta)
	if err != nil {
		return r.setDeltaGapReason(err)
	}
	r.mu.Lock()
	r.pieces = append([]mergedDelta{{joined, pieces[at].last, b.version}}, pieces[at+1:]...)
	r.mu.Unlock()
	return r.setDeltaGapReason(nil)
}

// newestSnapshotInBuffer returns the newest snapshot at which one of the buffered deltas (pieces) starts, and the index of that
// piece.
func (r *Relay) newestSnapshotInBuffer(ctx context.Context, pieces []mergedDelta) (*snapshot.Manifest, int, error) {
	newest := pieces[len(pieces)-1]
	chain, err := snapshot.ManifestChain(r.cfg.Bucket, newest.Job)
	if err != nil {
		return nil, 0, err
	}
	n, _, err := chain.Last(ctx)
	for ; err == nil && n > r.base.snapshot; n-- {
		var m *snapshot.Manifest
		if m, err = snapshot.ReadManifest(ctx, chain, n); err != nil || m.Fence != nil || m.Lineage != newest.Lineage {
			continue
		}
		if at := slices.IndexFunc(pieces, func(p mergedDelta) bool { return p.Follows(0, m.Cut) }); at >= 0 {
			return m, at, nil
		}
		if delta.IsCutBetween(nil, m.Cut, newest.Cut) { // this snapshot and all older ones lie before all pieces
			break
		}
	}
	if err == nil || errors.Is(err, tidemill.ErrNotFound) {
		err = errAwaitsSnapshot
	}
	return nil, 0, err
}
