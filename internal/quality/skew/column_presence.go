package skew

import (
	"context"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// # Counting the columns of requests
//
// A column counts as lacking if the share of requests that have it is 0.25 below its share in the topic's newest rows, or the share of
// their rows is half of that or less. The difference must amount to 12 nats of evidence, in which the candidates of one ranking count
// little, because they share their user's columns.
//
// In simulations (request_column_stats_test.go), clients that match the topic raise no notice in 100,000 requests of one row, or 16,000 of
// 50 rows, at shares from 1 to 100 %. A dropped column raises one after 170 to 220 requests, and a column that half of the requests lack
// after about 450.
//
// Rejected:
//   - Refusing requests without a column. A takeover would become an outage.
//   - Making a resubmitted job wait for columns that its predecessor reads too. One careless client would freeze the model.
//
// Limits. Values are not compared, only their presence. The gates not_worse and harm do not wait.

// sampleRows is the number of a topic's newest rows that the checks look at.
const sampleRows = 1000

// ColumnPresence describes how often the columns of a topic have a value.
type ColumnPresence struct {
	Rows   int64
	Shares map[string]float64 // share of the rows with a value, by column
}

// MeasureColumnPresence measures the newest rows of a job's topic that satisfy its condition.
func MeasureColumnPresence(ctx context.Context, stream source.Stream, s *tidemill.Spec) (*ColumnPresence, error) {
	l, err := follow.Open(ctx, stream, s)
	if err != nil {
		return nil, err
	}
	defer l.Topic.Close()
	p := &ColumnPresence{Shares: map[string]float64{}}
	err = scanNewestRows(ctx, l, s, func(rows arrow.RecordBatch) {
		p.Rows += rows.NumRows()
		for i, col := range rows.Columns() {
			p.Shares[rows.ColumnName(i)] += float64(Values(col))
		}
	})
	for name := range p.Shares {
		p.Shares[name] /= float64(max(1, p.Rows))
	}
	return p, err
}

// scanNewestRows calls f with the newest rows of a job's topic that satisfy its condition. If few do, it reads further back.
func scanNewestRows(ctx context.Context, l *follow.JobTopic, s *tidemill.Spec, f func(arrow.RecordBatch)) error {
	where := expr.CompileSkippingInvalid(&tidemill.Spec{Stream: s.Stream, Time: s.Time, Where: s.Where, Former: s.Former}, l.Info.Schema).NewMaker()
	to, found := l.Info.Next, int64(0)
	for back := int64(sampleRows); back <= mostOwnRows && found < sampleRows/4; back *= 7 {
		from := follow.MoveOffsetsBack(l.Info.First, l.Info.Next, back)
		for piece, err := range l.Cursor(from, false).Read(ctx, to, batchRows) {
			if err != nil {
				return err
			}
			rows := feature.DropRows(piece.Rows, feature.AppendExcludedRows(where, nil, piece.Rows))
			found += rows.NumRows()
			f(rows)
			rows.Release()
		}
		to = from
	}
	return nil
}

// Values returns the number of a column's rows that have a value. NaN, empty texts and empty lists count as missing.
func Values(col arrow.Array) int {
	if a, ok := col.(*array.Int64); ok {
		return a.Len() - a.NullN()
	}
	if col.NullN() == 0 { // the common cases of requests
		switch a := col.(type) {
		case *array.Float32:
			return countNonNaN(a.Float32Values())
		case *array.Float64:
			return countNonNaN(a.Float64Values())
		case *array.String:
			return countNonEmptyTexts(a.ValueOffsets())
		}
	}
	n := 0
	for i := range col.Len() {
		if col.IsValid(i) && !countsAsMissing(col, i) {
			n++
		}
	}
	return n
}

// countNonNaN counts the values that are not NaN.
func countNonNaN[T float32 | float64](values []T) int {
	n := len(values)
	for _, x := range values {
		if x != x {
			n--
		}
	}
	return n
}

// countNonEmptyTexts counts the texts that are not empty, given their offsets.
func countNonEmptyTexts(offsets []int32) int {
	if len(offsets) == 0 {
		return 0
	}
	n, last := 0, offsets[0]
	for _, end := range offsets[1:] {
		n += int(uint32(last-end) >> 31) //nolint:gosec // the sign bit is set if the text has bytes
		last = end
	}
	return n
}

// countsAsMissing reports whether a value that is not null counts as missing.
func countsAsMissing(col arrow.Array, i int) bool {
	switch a := col.(type) {
	case *array.Float32:
		return math.IsNaN(float64(a.Value(i)))
	case *array.Float64:
		return math.IsNaN(a.Value(i))
	case *array.String:
		return a.ValueLen(i) == 0
	case *array.Binary:
		return a.ValueLen(i) == 0
	case *array.LargeString:
		return a.Value(i) == ""
	case *array.Dictionary:
		return countsAsMissing(a.Dictionary(), a.GetValueIndex(i))
	case array.ListLike:
		from, to := a.ValueOffsets(i)
		return from == to
	}
	return false
}
