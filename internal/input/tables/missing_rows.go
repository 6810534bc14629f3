package tables

import (
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// skipDroppedRows moves the read position past the rows that retention has deleted from the topic, and counts them as lost. Without that
// count, an incomplete table would silently give plausible answers, such as nulls and low counts. The caller holds Follower.mu.
func (s *tableState) skipDroppedRows(info *source.Info) {
	read := s.readPosition.Cut.Max(make(tidemill.Cut, len(info.First)))
	s.readPosition.Cut = read.Max(info.First)
	if s.partitionsWithUndatedLostRows == nil {
		s.partitionsWithUndatedLostRows = map[int]bool{}
	}
	for p, first := range info.First {
		if first <= read[p] {
			continue
		}
		s.readPosition.Lost += first - read[p]
		if first < info.Next[p] {
			s.partitionsWithUndatedLostRows[p] = true
		} else {
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, time.Now().UnixMilli())
		}
	}
}

// noteLostRows updates the count and the latest event time of the rows that the table lacks, after batch b was added. Damaged records of b
// count as lost. If retention deleted unread rows just before b, they are assumed to be no later than b's first row. The caller holds
// Follower.mu.
func (s *tableState) noteLostRows(b tidemill.Batch) {
	if s.partitionsWithUndatedLostRows[b.Partition] {
		if at, ok := s.table.FirstTime(b.Rows); ok {
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, at)
			delete(s.partitionsWithUndatedLostRows, b.Partition)
		}
	}
	for _, bad := range b.Bad {
		if bad.Cause == "" {
			s.readPosition.Lost++
			s.readPosition.LostUntil = max(s.readPosition.LostUntil, s.table.Stats().Newest)
		}
	}
}

// Lost returns an error if look-ups need rows that the current table lacks, and that can no longer be read from the topic. A table of
// windowed aggregates recovers once the lost rows are older than its window. Any other table never recovers, because a lost row may have
// been the latest of its key.
func (f *Follower) Lost() error {
	at, t := f.lostRows.Load(), f.currentTable.Load()
	if at == nil || t == nil {
		return nil
	}
	if f.cfg.Query != nil && t.Stats().Newest > at.latestUnixMillis+f.cfg.Reach.Milliseconds() {
		return nil
	}
	return fmt.Errorf("topic %s has lost %d rows, and no checkpoint holds them", f.cfg.Topic, at.rowCount)
}

// HasLostRows reports whether the table lacks any of its topic's rows, even if only look-ups of past events need them.
func (f *Follower) HasLostRows() bool { return f.lostRows.Load() != nil }

// A lostRowSummary holds the number of rows that a table lacks because they were dropped or damaged, and an estimate of their latest event
// time. It never changes, so requests can read it without a lock.
type lostRowSummary struct{ rowCount, latestUnixMillis int64 }

// MissingRows returns an error if one of the tables may be incomplete, either because its topic cannot be read at present or because it has
// lost rows (see [Set.Lost]). Call it only after Sync has succeeded.
func (s *Set) MissingRows() error {
	for _, f := range s.Followers {
		if f.isStale.Load() {
			return fmt.Errorf("topic %s cannot be read", f.cfg.Topic)
		}
	}
	return s.Lost()
}

// Lost returns an error if one of the tables has lost rows that look-ups need (see [Follower.Lost]). It returns nil for a nil Set.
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
