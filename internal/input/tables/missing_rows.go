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
	read := s.readPosition.Cut.Max(make(tidemill.Cut, len(info.First)))
	s.readPosition.Cut = read.Max(info.First)
	if s.partitionsWithUndatedLoss == nil {
		s.partitionsWithUndatedLoss = map[int]bool{}
	}
	for p, first := range info.First {
		if first <= read[p] {
			continue
		}
		s.readPosition.Lost += first - read[p]
		if first < info.Next[p] {
			s.partitionsWithUndatedLoss[p] = true
		} else {
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, time.Now().UnixMilli())
		}
	}
}

// noteLostRows counts the damaged rows of a batch that was just added as lost. If the topic dropped unread rows right before the batch, the
// batch's first event time becomes the upper bound of their times. The caller holds Follower.mu.
func (s *tableState) noteLostRows(b tidemill.Batch) {
	if s.partitionsWithUndatedLoss[b.Partition] {
		if at, ok := s.table.FirstTime(b.Rows); ok {
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, at)
			delete(s.partitionsWithUndatedLoss, b.Partition)
		}
	}
	for _, bad := range b.Bad {
		if bad.Cause == "" {
			s.readPosition.Lost++
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, s.table.Stats().Newest)
		}
	}
}

// Lost returns an error if the current table lacks rows that look-ups need and that it can never get. For a plain table the error is
// permanent, because any lost row may be the latest of its key. An aggregate needs only the rows within its window, so it recovers
// once its newest row is more than a window later than the lost ones.
func (f *Follower) Lost() error {
	at, t := f.lostRows.Load(), f.currentTable.Load()
	if at == nil || t == nil {
		return nil
	}
	if f.cfg.Query != nil && t.Stats().Newest > at.latestTimeMillis+f.cfg.Reach.Milliseconds() {
		return nil
	}
	return fmt.Errorf("topic %s has lost %d rows, and no checkpoint holds them", f.cfg.Topic, at.rowCount)
}

// A rowLoss holds the number of rows that a table lacks because they were dropped or damaged, and an estimate of their latest event time.
// It never changes, so requests can read it without a lock.
type rowLoss struct{ rowCount, latestTimeMillis int64 }

// MissingRows returns the reason why one of the tables lacks rows at present, or nil. Sync must have succeeded before.
func (s *Set) MissingRows() error {
	for _, f := range s.Followers {
		if f.isStale.Load() {
			return fmt.Errorf("topic %s cannot be read", f.cfg.Topic)
		}
	}
	return s.Lost()
}

// Lost returns an error if one of the tables permanently lacks rows that look-ups need (see Follower.Lost). It returns nil for a nil Set.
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
