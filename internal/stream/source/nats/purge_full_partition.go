package nats

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Retain implements source.Topic. It records that a holder, such as a job, needs the rows from the offsets in cut on.
// Rows below the lowest cut of all holders may be dropped, if a current or former holder has read them (see readHistory).
// Rows are dropped only when space is short: when a partition is above 80 % of its
// limit, or the server is nearly full. If rows at or after cut were already dropped, the error is tidemill.ErrNotFound.
func (t *topic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	if err := source.CheckName("holder", holder); err != nil {
		return err
	}
	if err := t.s.checkOpen(); err != nil {
		return err
	}
	kv, err := t.s.ensureBucket(ctx)
	if err != nil {
		return err
	}
	key := retentionHolderKey(t.name, t.identity, holder)
	if cut == nil {
		return t.removeHolder(ctx, holder)
	}
	if err := source.CheckCut(t.name, cut, len(t.partitions())); err != nil {
		return err
	}
	b, err := json.Marshal(cut)
	if err != nil {
		return fmt.Errorf("encode the cut of holder %q: %w", holder, err)
	}
	if err := t.checkNoRowsDroppedSince(ctx, cut); err != nil {
		return err
	}
	before, err := t.storedHold(ctx, holder)
	if err == nil && before == nil {
		err = t.recordHolderStart(ctx, holder, cut)
	}
	if err != nil {
		return err
	}
	if err := t.s.retryBriefly(ctx, func(ctx context.Context) error { _, err := kv.Put(ctx, key, b); return err }); err != nil {
		return wrapError(err, "hold topic %q for %q", t.name, holder)
	}
	// A purge records the new lowest offset (the floor) and then rechecks the retention holders. Retain writes the
	// holder and then rechecks the floor. In a race, at least one of the two sees the other's write.
	if err := t.checkNoRowsDroppedSince(ctx, cut); err != nil {
		if before == nil {
			return errors.Join(err, t.removeHolder(ctx, holder))
		}
		_, undo := kv.Put(ctx, key, before)
		return errors.Join(err, wrapError(undo, "restore the hold of %q on topic %q", holder, t.name))
	}
	for _, p := range t.partitions() {
		if err := p.purgeIfNearLimit(ctx); err != nil {
			return err
		}
		// Store the log's end, in case the last producer exited before doing so.
		link := p.dropStaleCache()
		b, err := p.bounds(ctx)
		if err != nil {
			return err
		}
		p.scheduleLogEndSave(link, LogEnd{b.lastSeq, b.next}, "", lastKeyedAppend{number: -1})
	}
	return nil
}

// checkNoRowsDroppedSince returns tidemill.ErrNotFound if any row at or after cut has been dropped.
func (t *topic) checkNoRowsDroppedSince(ctx context.Context, cut tidemill.Cut) error {
	r, _, err := t.readTopicRecord(ctx)
	if err != nil {
		return err
	}
	parts := t.partitions()
	for p, floor := range r.Floor {
		from := int64(0)
		if p < len(cut) {
			from = cut[p]
		}
		if from >= floor || p >= len(parts) {
			continue
		}
		b, err := parts[p].bounds(ctx)
		if err != nil {
			return err
		}
		if from < b.firstOffset {
			return source.DeletedByRetentionError(t.name, p, from, b.firstOffset)
		}
	}
	return nil
}

// purgeIfNearLimit purges old rows if the partition has a fixed size limit and is above 80 % of it.
func (p *partition) purgeIfNearLimit(ctx context.Context) error {
	if p.t.s.cfg.MaxPartitionBytes == 0 {
		return nil // the partition can grow; growOrPurgeWhenFull purges only when growing fails
	}
	info, err := p.fetchStreamInfo(ctx)
	if err != nil {
		return wrapError(err, "measure %v", p)
	}
	if limit := info.Config.MaxBytes; limit <= 0 || info.State.Bytes <= uint64(limit)/5*4 {
		return nil
	}
	_, err = p.purgeOldestRows(ctx)
	return err
}

// growOrPurgeWhenFull grows a full partition, or else drops rows that no holder needs. It reports whether the append should be
// retried.
func (p *partition) growOrPurgeWhenFull(ctx context.Context, cause error) (bool, error) {
	if jetStreamErrorCode(cause) == codeStoreFailed { // the partition has reached its own limit, or the disk is full
		grown, err := p.growReservation(ctx)
		if grown || err != nil {
			return grown, err
		}
	}
	return p.purgeOldestRows(ctx)
}

// growReservation reserves more of the server's storage, by doubling the reservation up to a step of maxStep. If no space is left,
// it reclaims unused reservations. It reports whether the append should be retried.
func (p *partition) growReservation(ctx context.Context) (bool, error) {
	if p.t.s.cfg.MaxPartitionBytes != 0 {
		return false, nil
	}
	unlock, err := p.t.s.lockReservations(ctx)
	if err != nil {
		return false, err
	}
	defer unlock()
	info, err := p.fetchStreamInfo(ctx)
	if err != nil {
		return false, wrapError(err, "measure %v", p)
	}
	cfg := info.Config
	if cfg.MaxBytes <= 0 || uint64(cfg.MaxBytes) > info.State.Bytes+maxMessageBytes {
		return cfg.MaxBytes > 0, nil // another producer has already grown the partition
	}
	for step := min(max(cfg.MaxBytes, minReserve), maxStep); step >= minReserve; step /= 4 {
		next := cfg
		next.MaxBytes += step
		err := p.t.s.retryBriefly(ctx, func(ctx context.Context) error {
			_, err := p.t.s.js.UpdateStream(ctx, next)
			return err
		})
		if err == nil {
			return true, nil
		}
		if !isOutOfSpace(err) {
			return false, wrapError(err, "grow %v", p)
		}
		p.growErr = err
	}
	return p.t.s.reclaimReservedSpace(ctx), nil
}

// messageTooLargeError returns the error for a message that exceeds the server's message size limit.
func (p *partition) messageTooLargeError(ctx context.Context, size int, cause error) error {
	limit, what := p.t.s.nc.MaxPayload(), "the server's max_payload"
	if info, err := p.fetchStreamInfo(ctx); err == nil && info.Config.MaxMsgSize > 0 && int64(info.Config.MaxMsgSize) < limit {
		limit, what = int64(info.Config.MaxMsgSize), "the maximum message size of stream "+streamName(p.t.name, p.p)
	}
	return fmt.Errorf("append to %v: %w: %w", p,
		tidemill.Invalid("a message of %d bytes is larger than %s, %d bytes", "raise it to 1 MiB, which is NATS' default", size, what, limit), cause)
}

// noSpaceError returns the error for an append that failed for lack of space.
func (p *partition) noSpaceError(ctx context.Context, size int, cause error) error {
	limit := "the server's store limit"
	if info, err := p.fetchStreamInfo(ctx); err == nil && info.Config.MaxBytes > 0 {
		limit = fmt.Sprintf("its limit of %d bytes (it holds %d)", info.Config.MaxBytes, info.State.Bytes)
		if p.t.s.cfg.MaxPartitionBytes == 0 && p.growErr != nil {
			limit += ", and the stream has no space left"
			cause = p.growErr
		}
	}
	remedy := outOfSpaceAdvice(cause)
	if remedy == defaultFullRemedy && p.t.s.cfg.MaxPartitionBytes == 0 {
		if c := p.t.s.diagnoseOutOfSpace(ctx); c.reason != "" {
			remedy = c.reason + ", or give the stream more storage (--max-store, a larger disk)"
		}
	}
	return fmt.Errorf("append %d bytes to %v: it has reached %s; the stored rows are intact; %s: %w: %w", size, p, limit, remedy, tidemill.ErrFull, cause)
}

// purgeOldestRows drops up to an eighth of the partition, limited to rows that no holder needs. It keeps the remaining history,
// from which versions can be rebuilt. It reports whether any rows were dropped.
func (p *partition) purgeOldestRows(ctx context.Context) (bool, error) {
	st, err := p.fetchStreamState(ctx)
	if err != nil {
		return false, err
	}
	n, err := p.purgeUnneededRows(ctx, dropRowsOptions{bytes: int64(st.Bytes/8) + 1})
	if errors.Is(err, errHeld) {
		return false, nil // a new holder needs the rows; purge again the next time space is short
	}
	return n > 0, err
}

// raiseRetentionFloor announces a purge by raising the partition's lowest retained offset in the topic's record.
func (p *partition) raiseRetentionFloor(ctx context.Context, floor int64) error {
	for {
		r, rev, err := p.t.readTopicRecord(ctx)
		if err != nil {
			return err
		}
		if len(r.Floor) < r.Partitions {
			r.Floor = append(slices.Clone(r.Floor), make(tidemill.Cut, r.Partitions-len(r.Floor))...)
		}
		if r.Floor[p.p] >= floor {
			return nil
		}
		r.Floor[p.p] = floor
		if _, err = p.t.s.storeTopicRecord(ctx, p.t.name, r, rev); !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
}

// messagesWithLastAppendKeys returns the messages before the given sequence that hold the last key of their prefix.
func (p *partition) messagesWithLastAppendKeys(ctx context.Context, keep uint64) ([]storedMessage, error) {
	info, err := p.fetchStreamInfo(ctx, jetstream.WithSubjectFilter(p.subjectWildcard()))
	if err != nil {
		return nil, wrapError(err, "list the key prefixes of %v", p)
	}
	var out []storedMessage
	for subj := range info.State.Subjects {
		token := subj[strings.LastIndexByte(subj, '.')+1:]
		if token == noPrefix || isRequestSubject(subj) {
			continue
		}
		m, err := p.lastMessage(ctx, token)
		if errors.Is(err, errNone) {
			st, serr := p.fetchStreamState(ctx, jetstream.WithSubjectFilter(subj))
			if serr == nil && st.Subjects[subj] == 0 {
				continue // another process has just purged the message and saved its key
			}
			err = errors.Join(fmt.Errorf("%v: the last message under %s is damaged on the server's disk: %w", p, subj, tidemill.ErrCorrupt), serr)
		}
		if err != nil {
			return nil, err
		}
		if m.seq < keep {
			out = append(out, m)
		}
	}
	return out, nil
}
