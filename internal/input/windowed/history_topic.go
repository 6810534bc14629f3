package windowed

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file has the rules for windows that continue from the topic of a job's history (tidemill.History).

// RowsInHistory returns those rows of the job's topic that the windows have already counted in its history, in ascending order.
func (p *Plan) RowsInHistory(rows arrow.RecordBatch) []feature.BadRow {
	return RowsInHistory(p.spec, p.time, rows)
}

// RowsInHistory is like Plan.RowsInHistory, for the topic of s. clock may be nil.
func RowsInHistory(s *tidemill.Spec, clock *feature.Clock, rows arrow.RecordBatch) []feature.BadRow {
	h := s.Stream.History
	if h == nil || !h.Overlaps || clock == nil {
		return nil
	}
	bad := feature.RowsWithTime(clock, rows, func(ms int64) bool { return ms < h.Until })
	for i := range bad {
		bad[i].Column, bad[i].Reason, bad[i].Cause = clock.Column(), "the job's history has the rows of its time", tidemill.Earlier
	}
	return bad
}

// SourceFields returns the fields of the columns that SourceColumnNames lists.
func (p *Plan) SourceFields() []arrow.Field {
	names := p.SourceColumnNames()
	return slices.DeleteFunc(p.schema.Fields()[:p.base], func(f arrow.Field) bool { return !slices.Contains(names, f.Name) })
}

// ReadsAlike reports whether the plan gets the same keys, numbers and times from a column of another topic as from its own column.
func (p *Plan) ReadsAlike(own, other arrow.Field) bool {
	if p.time != nil && own.Name == p.time.Column() { // any notation gives the same time
		isLocal := func(f arrow.Field) bool { return zone.IsLocalTimeColumn(f) || feature.IsDate(f) }
		return p.spec.Time.Zone == "" || isLocal(own) == isLocal(other)
	}
	isNumber := func(t arrow.DataType) bool { return arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID()) }
	return (isNumber(own.Type) && isNumber(other.Type)) || feature.DescribeType(own.Type) == feature.DescribeType(other.Type)
}
