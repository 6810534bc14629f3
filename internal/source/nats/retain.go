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
	"github.com/tidemill/tidemill/internal/source"
)

// Retain implements source.Topic. Rows below the lowest cut of all holders, or below what the last
// ones had got to, are dropped only under pressure: when a partition is above 80 % of what it may keep,
// or the server has little room left. A cut below what is still held is tidemill.ErrNotFound.
func (t *topic) Retain(ctx context.Context, holder string, cut tidemill.Cut) error {
	if err := source.CheckName("holder", holder); err != nil {
		return err
	}
	if err := t.s.check(); err != nil {
		return err
	}
	kv, err := t.s.bucket(ctx)
	if err != nil {
		return err
	}
	key := holderKey(t.name, t.identity, holder)
	if cut == nil {
		if err := t.leave(ctx, key); err != nil {
			return err
		}
		if err := t.s.try(ctx, func(ctx context.Context) error { return kv.Delete(ctx, key) }); err != nil && !errors.Is(err, jetstream.ErrKeyNotFound) {
			return wrap(err, "release holder %q of topic %q", holder, t.name)
		}
		return nil
	}
	if err := source.CheckCut(t.name, cut, len(t.partitions())); err != nil {
		return err
	}
	b, err := json.Marshal(cut)
	if err != nil {
		return fmt.Errorf("encode the cut of holder %q: %w", holder, err)
	}
	if err := t.checkFloor(ctx, cut); err != nil {
		return err
	}
	if err := t.s.try(ctx, func(ctx context.Context) error { _, err := kv.Put(ctx, key, b); return err }); err != nil {
		return wrap(err, "hold topic %q for %q", t.name, holder)
	}
	// A purge raises the floor first and looks for holders again afterwards; a holder is
	// written first and looks at the floor afterwards. One of the two sees the other.
	if err := t.checkFloor(ctx, cut); err != nil {
		if derr := kv.Delete(ctx, key); derr != nil {
			return errors.Join(err, wrap(derr, "release holder %q of topic %q", holder, t.name))
		}
		return err
	}
	for _, p := range t.partitions() {
		if err := p.relieve(ctx); err != nil {
			return err
		}
		// Whoever appended may have ended before it noted where the log ends.
		link := p.forget()
		b, err := p.bounds(ctx)
		if err != nil {
			return err
		}
		p.tell(link, end{b.lastSeq, b.next}, "", lastKey{number: -1})
	}
	return nil
}

// checkFloor returns tidemill.ErrNotFound when rows from cut on are no longer all held.
func (t *topic) checkFloor(ctx context.Context, cut tidemill.Cut) error {
	r, _, err := t.record(ctx)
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
			return source.Dropped(t.name, p, from, b.firstOffset)
		}
	}
	return nil
}

// relieve purges when the partition is above 80 % of a bound that will not rise.
func (p *partition) relieve(ctx context.Context) error {
	if p.t.s.cfg.MaxPartitionBytes == 0 {
		return nil // it grows first; makeRoom purges when it cannot
	}
	info, err := p.info(ctx)
	if err != nil {
		return wrap(err, "measure %v", p)
	}
	if limit := info.Config.MaxBytes; limit <= 0 || info.State.Bytes <= uint64(limit)/5*4 {
		return nil
	}
	_, err = p.purge(ctx)
	return err
}

// makeRoom grows a full partition, or else drops what no holder needs. It reports whether
// an append is worth another try.
func (p *partition) makeRoom(ctx context.Context, cause error) (bool, error) {
	if apiCode(cause) == codeStoreFailed { // the partition's own bound, or the disk
		grown, err := p.grow(ctx)
		if grown || err != nil {
			return grown, err
		}
	}
	return p.purge(ctx)
}

// grow reserves more of the server's store, by doubling and then by steps. If nothing is left, it takes back what empty partitions have
// reserved. It reports whether another try to append is worthwhile.
func (p *partition) grow(ctx context.Context) (bool, error) {
	if p.t.s.cfg.MaxPartitionBytes != 0 {
		return false, nil
	}
	info, err := p.info(ctx)
	if err != nil {
		return false, wrap(err, "measure %v", p)
	}
	cfg := info.Config
	if cfg.MaxBytes <= 0 || uint64(cfg.MaxBytes) > info.State.Bytes+maxMessageBytes {
		return cfg.MaxBytes > 0, nil // another producer has grown it
	}
	for step := min(max(cfg.MaxBytes, minReserve), maxStep); step >= minReserve; step /= 4 {
		next := cfg
		next.MaxBytes += step
		err := p.t.s.try(ctx, func(ctx context.Context) error {
			_, err := p.t.s.js.UpdateStream(ctx, next)
			return err
		})
		if err == nil {
			return true, nil
		}
		if !isFull(err) {
			return false, wrap(err, "grow %v", p)
		}
		p.stuck = err
	}
	return p.t.s.reclaim(ctx), nil
}

// tooLarge is the error for rows that the server would refuse however much room it had.
func (p *partition) tooLarge(ctx context.Context, size int, cause error) error {
	limit, what := p.t.s.nc.MaxPayload(), "the server's max_payload"
	if info, err := p.info(ctx); err == nil && info.Config.MaxMsgSize > 0 && int64(info.Config.MaxMsgSize) < limit {
		limit, what = int64(info.Config.MaxMsgSize), "the largest message of stream "+streamName(p.t.name, p.p)
	}
	return fmt.Errorf("append to %v: %w: %w", p,
		tidemill.Invalid("a message of %d bytes is larger than %s, %d bytes", "raise it to 1 MiB, which is NATS' default", size, what, limit), cause)
}

// full is the error for an append that found no room.
func (p *partition) full(ctx context.Context, size int, cause error) error {
	limit := "the server's store limit"
	if info, err := p.info(ctx); err == nil && info.Config.MaxBytes > 0 {
		limit = fmt.Sprintf("its limit of %d bytes (it holds %d)", info.Config.MaxBytes, info.State.Bytes)
		if p.t.s.cfg.MaxPartitionBytes == 0 && p.stuck != nil {
			limit += ", and the stream has no more"
			cause = p.stuck
		}
	}
	remedy := roomier(cause)
	if remedy == moreRoom && p.t.s.cfg.MaxPartitionBytes == 0 {
		if c := p.t.s.crowded(ctx); c.because != "" {
			remedy = c.because + ", or give the stream more room (--max-store, a larger disk)"
		}
	}
	return fmt.Errorf("append %d bytes to %v: it has reached %s; what was there before is intact; %s: %w: %w", size, p, limit, remedy, tidemill.ErrFull, cause)
}

// purge drops an eighth of what the partition holds, as far as nobody needs it: what may go and need not is history
// that versions can be rebuilt from. It reports whether there was anything.
func (p *partition) purge(ctx context.Context) (bool, error) {
	st, err := p.state(ctx)
	if err != nil {
		return false, err
	}
	n, err := p.drop(ctx, dropping{bytes: int64(st.Bytes/8) + 1})
	if errors.Is(err, errHeld) {
		return false, nil // a holder came meanwhile; the next pressure tries again
	}
	return n > 0, err
}

// raiseFloor announces a purge in the topic's record.
func (p *partition) raiseFloor(ctx context.Context, floor int64) error {
	for {
		r, rev, err := p.t.record(ctx)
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
		if _, err = p.t.s.store(ctx, p.t.name, r, rev); !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
	}
}

// keysBelow returns the messages with the last keys of their prefixes that lie before sequence keep.
func (p *partition) keysBelow(ctx context.Context, keep uint64) ([]message, error) {
	info, err := p.info(ctx, jetstream.WithSubjectFilter(p.subjects()))
	if err != nil {
		return nil, wrap(err, "list the key prefixes of %v", p)
	}
	var out []message
	for subj := range info.State.Subjects {
		token := subj[strings.LastIndexByte(subj, '.')+1:]
		if token == noPrefix || strings.HasPrefix(token, requestToken) {
			continue
		}
		m, err := p.last(ctx, token)
		if errors.Is(err, errNone) {
			st, serr := p.state(ctx, jetstream.WithSubjectFilter(subj))
			if serr == nil && st.Subjects[subj] == 0 {
				continue // somebody else has just dropped it, and kept its key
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
