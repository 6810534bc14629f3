package tables

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// A table that lacks rows gives plausible answers, such as nulls and low counts. This file finds out whether it does.

// skipDroppedRows moves the position past the rows that the topic no longer has, and counts them as lost. The caller holds Follower.mu.
func (s *tableState) skipDroppedRows(info *source.Info) {
	read := s.position.Cut.Max(make(tidemill.Cut, len(info.First)))
	s.position.Cut = read.Max(info.First)
	if s.undated == nil {
		s.undated = map[int]bool{}
	}
	for p, first := range info.First {
		if first <= read[p] {
			continue
		}
		s.position.Lost += first - read[p]
		if first < info.Next[p] {
			s.undated[p] = true
		} else {
			s.position.LostUntil = max(s.position.LostUntil, time.Now().UnixMilli())
		}
	}
}

// noteLostRows counts the damaged rows of a batch that was just added, and dates the rows that were dropped before it. The caller holds
// Follower.mu.
func (s *tableState) noteLostRows(b tidemill.Batch) {
	if s.undated[b.Partition] {
		if at, ok := s.table.FirstTime(b.Rows); ok {
			s.position.LostUntil = max(s.position.LostUntil, at)
			delete(s.undated, b.Partition)
		}
	}
	for _, bad := range b.Bad {
		if bad.Cause == "" {
			s.position.Lost++
			s.position.LostUntil = max(s.position.LostUntil, s.table.Stats().Newest)
		}
	}
}

// Lost returns an error if the current table lacks rows that look-ups need and that it can never get. Any row of a table may be a key's
// latest one. An aggregate needs only the rows of its interval, so it recovers once its newest row is that much later than the lost ones.
func (f *Follower) Lost() error {
	at, t := f.loss.Load(), f.ready.Load()
	if at == nil || t == nil {
		return nil
	}
	if f.cfg.Query != nil && t.Stats().Newest > at.until+f.cfg.Reach.Milliseconds() {
		return nil
	}
	return fmt.Errorf("topic %s has lost %d rows, and no checkpoint holds them", f.cfg.Topic, at.rows)
}

// A rowLoss is a copy of lookup.Position's Lost and LostUntil, which requests can read without a lock.
type rowLoss struct{ rows, until int64 }

// MissingRows returns the reason why one of the tables lacks rows at present, or nil. Sync must have succeeded before.
func (s *Set) MissingRows() error {
	for _, f := range s.Followers {
		if f.behind.Load() {
			return fmt.Errorf("topic %s cannot be read", f.cfg.Topic)
		}
	}
	return s.Lost()
}

// Lost returns the first error of Follower.Lost among the tables. It returns nil for a nil Set.
func (s *Set) Lost() error {
	if s == nil {
		return nil
	}
	for _, f := range s.Followers {
		if err := f.Lost(); err != nil {
			return err
		}
	}
	return nil
}
