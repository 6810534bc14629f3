package windowed

import (
	"math"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// missingValue marks a missing number.
var missingValue = math.NaN()

// inputReader reads keys and numbers from rows. A returned slice is valid until the next call of the same method.
type inputReader struct {
	feature.Reader
	emptyIsText bool // see tidemill.Former
	all, part   []uint64
	amounts     [][]float64
	wholes      []int64
	computing   []*expr.Evaluator // expression evaluators, indexed by measure

	keyEvaluators map[*expr.Program]*expr.Evaluator // evaluators of computed keys
}

// normalizeMissing returns a column with its empty texts as missing values. The caller releases the result.
func (r *inputReader) normalizeMissing(col arrow.Array) arrow.Array {
	if !r.emptyIsText {
		return rows.EmptyAsNull(col)
	}
	col.Retain()
	return col
}

func missingColumnError(name string) error {
	return tidemill.Invalid("column %q is missing", "send every column of the topic", name)
}

// scaledValues returns each measure's value for each row, in the units of its sum. A measure that counts every row gets nil.
func (r *inputReader) scaledValues(measures []pageSection, rows arrow.RecordBatch) ([][]float64, error) {
	n := int(rows.NumRows())
	for len(r.amounts) < len(measures) {
		r.amounts, r.computing = append(r.amounts, nil), append(r.computing, nil)
	}
	out := make([][]float64, len(measures))
	for k := range measures {
		m := &measures[k]
		if m.column == AllRows || m.keep != keepNone || m.label {
			continue
		}
		col, err := r.inputColumn(k, m, rows)
		if err != nil {
			return nil, err
		}
		r.amounts[k] = resize(r.amounts[k], n)
		out[k] = r.amounts[k]
		if !m.summed {
			for i := range out[k] {
				out[k][i] = 0
			}
		} else {
			err = r.readScaledNumbers(out[k], col, m.whole)
		}
		feature.FillNulls(out[k], col, missingValue)
		col.Release()
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

// readRawValues reads each row's input value for measure k into dst. The measure must store values, such as a minimum, instead
// of summing them.
func (r *inputReader) readRawValues(dst *rawValues, k int, m *pageSection, rows arrow.RecordBatch, times []int64) error {
	if m.column == AllRows {
		return dst.read(m, &r.Reader, nil, times)
	}
	col, err := r.inputColumn(k, m, rows)
	if err != nil {
		return err
	}
	defer col.Release()
	return dst.read(m, &r.Reader, col, times)
}

// inputColumn returns the input column of measure k. The caller releases it.
func (r *inputReader) inputColumn(k int, m *pageSection, rows arrow.RecordBatch) (arrow.Array, error) {
	if m.of != nil {
		if r.computing[k] == nil {
			r.computing[k] = m.of.NewEvaluator()
		}
		col, _, err := r.computing[k].Column(rows)
		if err != nil {
			return nil, err
		}
		defer col.Release()
		return r.normalizeMissing(col), nil
	}
	at := rows.Schema().FieldIndices(m.column)
	if len(at) == 0 {
		return nil, missingColumnError(m.column)
	}
	return r.normalizeMissing(rows.Column(at[0])), nil
}

// readScaledNumbers writes a column's numbers to dst, scaled by units unless whole is set. NaN passes through, because some
// producers use it for a missing value.
func (r *inputReader) readScaledNumbers(dst []float64, col arrow.Array, whole bool) error {
	r.wholes = resize(r.wholes, len(dst))
	if whole && r.ReadIntegers(r.wholes, col) {
		for i, v := range r.wholes {
			dst[i] = float64(v)
		}
		return nil
	}
	if err := r.Numbers(dst, col); err != nil || whole {
		return err
	}
	for i := range dst {
		dst[i] *= units
	}
	return nil
}
