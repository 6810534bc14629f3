package pipe

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/stream/order"
)

// # Stored form
//
// A pipe with windows or dedup stores the order of its latest rows as JSON under the key orders.NAME in the records bucket, by
// compare-and-set. Deleting the pipe deletes it.

// orderKey returns the key of a pipe's orderRecord in the record store.
func orderKey(name string) string { return "orders." + name }

// orderRecord is the stored form of an agreedOrder.
type orderRecord struct {
	Of   string       `json:"of"`   // identifies the pipe's source and target
	Done tidemill.Cut `json:"done"` // a checkpoint, like Record.Cut
	Span []byte       `json:"span"` // an encoded order.Span
}

// agreedOrder is the merged order of the rows that a pipe may have written in part. The order of live rows depends on when they
// arrive, so another process could find another one. It would then drop the copy of a row that this process keeps, or the other way
// round. The order is therefore stored by compare-and-set before any lane gets the rows, and a new process continues it.
type agreedOrder struct {
	records  lease.Store
	key, of  string
	revision uint64 // 0 if there is no record

	mu   sync.Mutex
	span order.Span // the stored order; From is nil if there is none
}

// readAgreedOrder reads the order of a pipe. It also returns the offsets before which all rows are processed.
func readAgreedOrder(ctx context.Context, records lease.Store, rec *Record) (_ *agreedOrder, done tidemill.Cut, err error) {
	a := &agreedOrder{records: records, key: orderKey(rec.Name), of: rec.appendKeyPrefix(0) + " " + rec.Fills.Identity}
	e, err := records.Get(ctx, a.key)
	if errors.Is(err, tidemill.ErrNotFound) {
		return a, rec.Cut, nil
	}
	if err != nil {
		return nil, nil, err
	}
	var stored orderRecord
	if err := json.Unmarshal(e.Value, &stored); err != nil {
		return nil, nil, fmt.Errorf("the order of pipe %s: %w: %w", rec.Name, tidemill.ErrCorrupt, err)
	}
	a.revision = e.Revision
	if stored.Of != a.of { // an earlier pipe of this name had other topics
		return a, rec.Cut, nil
	}
	a.span, err = order.DecodeSpan(stored.Span)
	return a, rec.Cut.Max(stored.Done), err
}

// store replaces the order. It returns errRebuild if another process has done so first. Only one goroutine may call it.
func (a *agreedOrder) store(ctx context.Context, span order.Span, done tidemill.Cut) error {
	value, err := json.Marshal(orderRecord{Of: a.of, Done: done, Span: span.Encode()})
	if err != nil {
		return err
	}
	var revision uint64
	if a.revision == 0 {
		revision, err = a.records.Create(ctx, a.key, value)
	} else {
		revision, err = a.records.Update(ctx, a.key, value, a.revision)
	}
	if errors.Is(err, tidemill.ErrExists) || errors.Is(err, tidemill.ErrConflict) {
		return fmt.Errorf("another process has ordered the rows: %w", errRebuild)
	}
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.revision, a.span = revision, span
	return nil
}

// after returns the stored order without its first rows, as far as these lie before done.
func (a *agreedOrder) after(done tidemill.Cut) order.Span {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := order.Span{From: a.span.From.Clone(), Rows: a.span.Rows, Picks: a.span.Picks}
	for p, n, rest := s.Picks.First(); n > 0 && done.Covers(p, s.From[p]+n-1); p, n, rest = rest.First() {
		s.From[p], s.Rows, s.Picks = s.From[p]+n, s.Rows-n, rest
	}
	return s
}

// resumeCut returns the offsets at which a new process continues the order if the checkpoint is done. a may be nil.
func (a *agreedOrder) resumeCut(done tidemill.Cut) tidemill.Cut {
	if a == nil {
		return done
	}
	return lowerCut(done, a.after(done).From)
}

// lowerCut returns a copy of c in which no offset is above that of limit. A partition that limit lacks keeps its offset.
func lowerCut(c, limit tidemill.Cut) tidemill.Cut {
	c = c.Clone()
	for p := range min(len(c), len(limit)) {
		c[p] = min(c[p], limit[p])
	}
	return c
}

// deleteAgreedOrder deletes the order of a pipe, if it has one.
func deleteAgreedOrder(ctx context.Context, records lease.Store, name string) error {
	e, err := records.Get(ctx, orderKey(name))
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	return records.Delete(ctx, e.Key, e.Revision)
}
