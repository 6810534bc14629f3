package join

import (
	"errors"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	sourcerows "github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A Function is an aggregate that combines the labels in an event's window. Its string value is stored in the record of
// the job that runs the join.
type Function string

// The functions. All but Exists, First and Last ignore null values.
const (
	Exists Function = ""
	Count  Function = "count"
	Sum    Function = "sum"
	Mean   Function = "mean"
	Min    Function = "min"
	Max    Function = "max"
	First  Function = "first" // the value of the earliest label
	Last   Function = "last"  // the value of the latest label
	Since  Function = "since" // the seconds from the latest row to the event; only look-ups compute it
)

// Type returns the type of the label column.
func (f Function) Type() arrow.DataType {
	switch f {
	case Exists:
		return arrow.FixedWidthTypes.Boolean
	case Count:
		return arrow.PrimitiveTypes.Int64
	}
	return arrow.PrimitiveTypes.Float64
}

// A Query specifies which rows of the label topic count, and how the label is computed from them. The zero Query is a
// plain EXISTS.
type Query struct {
	Former   tidemill.Former // that of the pipe or job
	Zone     string          // its time.zone
	Where    string          // a condition on the label's columns; "" accepts all rows
	Function Function
	Value    string // an expression over the label's columns; "" for Exists and for a Count of rows

	Default    float64 // value that replaces a null result if HasDefault is set
	HasDefault bool
	Negate     bool // whether Exists is written as NOT EXISTS
}

// Column returns the label column for results of Set.AggregateLabelsInWindow. The label is null where the verdict is not Write. verdicts
// may be nil. The caller releases the column.
func (q *Query) Column(results []float64, verdicts []EventVerdict) arrow.Array {
	b := array.NewBuilder(memory.DefaultAllocator, q.Function.Type())
	defer b.Release()
	b.Reserve(len(results))
	for i, v := range results {
		if verdicts != nil && verdicts[i] != Write {
			b.AppendNull()
			continue
		}
		if math.IsNaN(v) && q.HasDefault {
			v = q.Default
		}
		switch b := b.(type) {
		case *array.BooleanBuilder:
			b.Append(v > 0 != q.Negate)
		case *array.Int64Builder:
			b.Append(int64(v))
		case *array.Float64Builder:
			if math.IsNaN(v) {
				b.AppendNull()
			} else {
				b.Append(v)
			}
		}
	}
	return b.NewArray()
}

// CheckSelfMatch refuses a label that is the same for all events, because each is among its own labels. sameColumns says whether
// both sides name the same key and time.
func CheckSelfMatch(w Window, q *Query, sameColumns bool) error {
	if !w.Own || !sameColumns || w.After > 0 || q.Function != Exists || q.Where != "" {
		return nil
	}
	return tidemill.Invalid("each row matches itself, because the label's interval includes the row's own time, so all rows would get the same label",
		"to see only later rows, compare the times with > instead of BETWEEN or >=")
}

// A Reader converts the rows of a label topic into Labels. It belongs to one goroutine.
type Reader struct {
	where, value *expr.Evaluator // the query's condition and value; each is nil if the query has none
	numeric      bool            // whether the value itself is needed, rather than only whether it is null
	columns      feature.Reader
	emptyIsText  bool
}

// NewReader checks a query against the columns of the label topic.
func NewReader(q *Query, schema *arrow.Schema) (*Reader, error) {
	r := &Reader{numeric: q.Function != Count, emptyIsText: q.Former.EmptyIsText}
	if q.Where != "" {
		p, err := compileExpression(q.Where, schema, q)
		if err != nil {
			return nil, err
		}
		if p.Type != expr.Boolean {
			return nil, tidemill.Invalid("the subquery's condition, %s, is %s", "write a comparison, such as c.amount > 0", q.Where, p.Type)
		}
		r.where = p.NewEvaluator()
	}
	if q.Value != "" {
		p, err := compileExpression(q.Value, schema, q)
		if err != nil {
			return nil, err
		}
		if r.numeric && !feature.IsSummable(p.Type.ArrowType()) {
			return nil, tidemill.Invalid("the subquery's value, %s, is %s", "select a number, or test the value in the WHERE of an EXISTS", q.Value, p.Type)
		}
		r.value = p.NewEvaluator()
	}
	return r, nil
}

func compileExpression(text string, schema *arrow.Schema, q *Query) (p *expr.Program, err error) {
	n, err := expr.Parse(text)
	if err == nil {
		p, err = expr.Compile(n, schema, q.Former, q.Zone)
	}
	if e := (*expr.Error)(nil); errors.As(err, &e) {
		return nil, &tidemill.InputError{What: "in the subquery's topic, " + e.What, Remedy: e.Remedy}
	}
	return p, err
}

// Labels returns a label for each row, given the key column and the times.
func (r *Reader) Labels(rows arrow.RecordBatch, key arrow.Array, times []int64) ([]Label, error) {
	if !r.emptyIsText { // a label with a null key matches no row
		key = sourcerows.EmptyAsNull(key)
		defer key.Release()
	}
	keys := make([]uint64, len(times))
	if err := r.columns.Keys(keys, 1, key); err != nil {
		return nil, err
	}
	values, accepted, err := r.Values(rows)
	if err != nil {
		return nil, err
	}
	labels := make([]Label, len(times))
	for i, t := range times {
		labels[i] = Label{Key: keys[i], Time: t, Value: values[i], Match: key.IsValid(i) && accepted[i], Keyless: key.IsNull(i) && accepted[i]}
	}
	return labels, nil
}

// Values returns the query's value for each row, with NaN for null, and whether its condition accepts the row.
func (r *Reader) Values(rows arrow.RecordBatch) (values []float64, accepted []bool, err error) {
	conditions, err := r.evaluateExprAsFloats(r.where, rows, true)
	if err != nil {
		return nil, nil, err
	}
	accepted = make([]bool, len(conditions))
	for i, c := range conditions {
		accepted[i] = r.where == nil || c > 0
	}
	values, err = r.evaluateExprAsFloats(r.value, rows, r.numeric)
	return values, accepted, err
}

// evaluateExprAsFloats evaluates e for each row, with NaN for null. If e is nil or numeric is false, all non-null results are 0.
func (r *Reader) evaluateExprAsFloats(e *expr.Evaluator, rows arrow.RecordBatch, numeric bool) ([]float64, error) {
	out := make([]float64, rows.NumRows())
	if e == nil {
		return out, nil
	}
	column, _, err := e.Column(rows)
	if err != nil {
		return nil, err
	}
	defer column.Release()
	if numeric {
		err = r.columns.Numbers(out, column)
	}
	feature.FillNulls(out, column, math.NaN())
	return out, err
}
