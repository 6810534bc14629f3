package feature

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file handles the columns that only training has, such as the position on a page (FeatureSpec.Serve).

// TrainingOnlyColumns returns the columns of a job that only training has, sorted.
func TrainingOnlyColumns(s *tidemill.Spec) (names []string) {
	for i := range s.Features {
		if f := &s.Features[i]; f.Serve != nil {
			names = append(names, f.Column)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// A ServeWhen selects the values that WithServedValues replaces.
type ServeWhen int

// Each ServeWhen includes the ones before it.
const (
	ServeIfAbsent ServeWhen = iota // columns that the rows lack
	ServeIfNull                    // nulls
	ServeAlways                    // all values
)

// WithServedValues returns batch with the served value in the columns that only training has. An absent column gets its type from topic,
// and stays absent if topic lacks it too. The caller releases the result, and still owns batch.
func WithServedValues(s *tidemill.Spec, topic *arrow.Schema, batch arrow.RecordBatch, when ServeWhen) (arrow.RecordBatch, error) {
	batch.Retain()
	for i := range s.Features {
		if f := &s.Features[i]; f.Serve != nil {
			filled, err := withServedValue(f, topic, batch, when)
			batch.Release()
			if err != nil {
				return nil, fmt.Errorf("the served value of column %q: %w", f.Column, err)
			}
			batch = filled
		}
	}
	return batch, nil
}

func withServedValue(f *tidemill.FeatureSpec, topic *arrow.Schema, batch arrow.RecordBatch, when ServeWhen) (arrow.RecordBatch, error) {
	at, inTopic := findColumn(batch.Schema(), f.Column, 0), findColumn(topic, f.Column, 0)
	var t arrow.DataType
	switch {
	case at < 0 && inTopic >= 0:
		t = topic.Field(inTopic).Type
	case at >= 0 && (when == ServeAlways || (when == ServeIfNull && batch.Column(at).NullN() > 0)):
		t = batch.Column(at).DataType()
	default:
		batch.Retain()
		return batch, nil
	}
	value, err := parseServedValue(*f.Serve, t)
	if err != nil {
		return nil, err
	}
	defer value.Release()

	from, refs := []arrow.Array{value}, make([]rows.RowRef, batch.NumRows())
	if at >= 0 && when == ServeIfNull {
		from = append(from, batch.Column(at))
		for i := range refs {
			if from[1].IsValid(i) {
				refs[i] = rows.RowRef{Batch: 1, Row: int32(i)} //nolint:gosec // a batch has fewer than 2³¹ rows
			}
		}
	}
	column, err := rows.GatherFromArrays(from, refs)
	if err != nil {
		return nil, err
	}
	defer column.Release()
	if at < 0 {
		return rows.WithColumns(batch, []string{f.Column}, []arrow.Array{column}), nil
	}
	return batch.SetColumn(at, column)
}

// parseServedValue returns an array of type t with one value.
func parseServedValue(text string, t arrow.DataType) (arrow.Array, error) {
	b := array.NewBuilder(memory.DefaultAllocator, t)
	defer b.Release()
	if bytes, ok := b.(*array.BinaryBuilder); ok { // AppendValueFromString would expect base64
		bytes.AppendString(text)
	} else if err := b.AppendValueFromString(text); err != nil {
		return nil, err
	}
	return b.NewArray(), nil
}

// checkServedValue checks the key serve of feature i.
func (c *specChecker) checkServedValue(i int) {
	s, f, path := c.s, &c.s.Features[i], fmt.Sprintf("features[%d].serve", i)
	if f.Serve == nil {
		return
	}
	isComputed := slices.ContainsFunc(s.Columns, func(m tidemill.MemorySpec) bool { return m.Name == f.Column })
	isJoined := slices.ContainsFunc(s.Stream.Lookups, func(l tidemill.Lookup) bool {
		return slices.ContainsFunc(l.Columns, func(o tidemill.LookupColumn) bool { return o.Name == f.Column })
	})
	differs := func(o tidemill.FeatureSpec) bool {
		return o.Column == f.Column && o.Serve != nil && *o.Serve != *f.Serve
	}
	switch {
	case !task.Label.In(s) || task.HasOwnBaseline(s) || s.Architecture.GraphLoss != nil:
		c.addProblem(path, "leave it out", "serve is only for jobs that classify or regress")
	case f.Column == "" || isComputed || isJoined:
		c.addProblem(path, "set it on a feature that reads the topic's own column; whatever is computed from that column follows", "serve is only for a column of the topic")
	case f.Column == s.Time.Column:
		c.addProblem(path, "leave it out: a request without a time gets the present", "column %q is the event time", f.Column)
	case slices.ContainsFunc(s.Features[:i], differs):
		c.addProblem(path, "keep one of them", "column %q has two values for serve", f.Column)
	case c.schema != nil && c.schema.HasField(f.Column):
		t := c.schema.Field(findColumn(c.schema, f.Column, 0)).Type
		if class := columnTypeClassOf(t); !class.isScalar() || class == classTime {
			c.addProblem(path, "leave it out", "column %q is %s, and serve is only for numbers, texts and truth values", f.Column, class)
		} else if value, err := parseServedValue(*f.Serve, t); err != nil {
			c.addProblem(path, "write a value that the column can hold", "column %q is %s, and cannot be %q", f.Column, rows.TypeName(t), *f.Serve)
		} else {
			value.Release()
		}
	}
}
