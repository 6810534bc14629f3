package nats

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// checkAll looks for missing segments, and reads those on a local disk. It reports the rows that are lost.
func (l *ledger) checkAll(ctx context.Context) error {
	p, err := l.k.s.openNamedPartition(ctx, l.name)
	if p == nil {
		return err
	}
	l.appending.Lock()
	l.k.sweeping.Lock()
	stored, err := l.measure(ctx)
	mayLack := l.mayLackSegments
	l.k.sweeping.Unlock()
	l.appending.Unlock()
	if err != nil {
		return err
	}
	if mayLack { // only the messages can tell which segments there should be
		sizes := map[string]int64{}
		for _, s := range stored {
			sizes[s.String()] = s.Bytes
		}
		for m, err := range p.references(ctx, 1, math.MaxUint64) {
			if err == nil && sizes[m.SegmentID().String()] != m.Reference.Contents.Size() {
				err = l.check(ctx, p, m)
			}
			if err != nil {
				return err
			}
		}
	}
	if !l.k.cfg.Store.IsLocal() {
		return nil
	}
	for _, s := range stored {
		m, err := p.messageOf(ctx, s.ID)
		if err == nil {
			err = l.check(ctx, p, m)
		}
		if err != nil && !errors.Is(err, errNone) {
			return err
		}
	}
	return nil
}

// checkMessage checks the segment that a reader has found to be damaged.
func (k *SegmentKeeper) checkMessage(ctx context.Context, r checkSegmentRequest) error {
	p, err := k.s.openNamedPartition(ctx, r.partitionName)
	if p == nil {
		return err
	}
	for m, err := range p.references(ctx, r.Seq, r.Seq) {
		if err == nil {
			err = k.ledgerOf(r.partitionName).check(ctx, p, m)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// check reads the segment of a message, and reports its damaged batches unless that has been done.
func (l *ledger) check(ctx context.Context, p *partition, m storedMessage) error {
	id := m.SegmentID().String()
	l.checking.Lock()
	defer l.checking.Unlock()
	if r, _ := l.state(); l.k.cfg.Lost == nil || slices.Contains(r.Damaged, id) {
		return nil
	}
	var lost []tidemill.Range
	at := tidemill.Range{Next: m.First}
	for i, batch := range m.Reference.Contents {
		at = tidemill.Range{First: at.Next, Next: at.Next + batch.Rows}
		switch buf, err := p.loadBatch(ctx, m, i, rows.Reused); {
		case err == nil:
			buf.Release()
		case errors.Is(err, tidemill.ErrCorrupt):
			lost = append(lost, at)
		case errors.Is(err, tidemill.ErrNotFound): // the message was purged meanwhile
			return nil
		default:
			return err
		}
	}
	if len(lost) == 0 {
		return nil
	}
	if err := l.k.cfg.Lost(l.name.Topic, l.name.Partition, lost); err != nil {
		return err
	}
	l.change(func() { l.record.Damaged = append(slices.Clip(l.record.Damaged), id) })
	return l.save(ctx)
}
