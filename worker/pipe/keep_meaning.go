package pipe

import (
	"context"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/sql"
)

// This file makes a resubmitted pipe read and compute as the pipe did that has filled its target so far.

// keepMeaningOf sets s.earlier, and takes over the former meanings of that pipe. was is the ended pipe of the statement's name, or nil.
func (s *submission) keepMeaningOf(ctx context.Context, was *Record) error {
	if was == nil || was.Fills.Topic != s.rec.Fills.Topic || was.Reads.Stream.Topic != s.spec.Stream.Topic {
		return nil
	}
	identity, err := s.pipes.topicIdentity(ctx, was.Fills.Topic)
	if err != nil || identity != was.Fills.Identity {
		return err
	}
	s.earlier, s.spec.Former, s.rec.Reads.Former = was, was.Reads.Former, was.Reads.Former
	if l := was.Reads.Labels; l != nil && l.WritesUnknown && strings.HasSuffix(was.Name, sql.LabelJoinName("")) {
		s.stmt.WritesUnknown = true // the windows of other jobs on a model's topic may count these rows
	}
	if k, old := s.spec.Stream.Kafka, was.Reads.Stream.Kafka; k != nil && old != nil {
		k.PlainRecords = old.PlainRecords
	}
	for _, old := range was.Reads.Columns { // only tiles order LAG by position
		i := slices.IndexFunc(s.spec.Columns, func(m tidemill.MemorySpec) bool {
			return m.Name == old.Name && m.Lag == old.Lag && m.Since == old.Since
		})
		if i >= 0 && old.Lag+old.Since != "" && s.spec.Former.LagByPosition {
			m := &s.spec.Columns[i]
			m.Exact, m.Within, m.Tile = old.Exact, old.Within, old.Tile
		}
	}
	return nil
}

// keepMetadataColumns reads the records' keys and headers as the earlier pipe did, unless the statement lists another type. Today's
// sample may suggest another encoding, which would give the same bytes another value.
func (s *submission) keepMetadataColumns(k *tidemill.KafkaSpec) {
	if k == nil || s.earlier == nil || s.earlier.Reads.Stream.Kafka == nil {
		return
	}
	for _, old := range s.earlier.Reads.Stream.Kafka.Schema {
		i := slices.IndexFunc(k.Schema, func(c tidemill.ColumnSpec) bool { return c.Metadata && c.Name == old.Name })
		if i >= 0 && old.Metadata && (k.Schema[i].Inferred || k.Schema[i].Type == old.Type) {
			k.Schema[i].Type, k.Schema[i].Encoding = old.Type, old.Encoding
		}
	}
}
