package serving

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// ContributionsName is the name of an optional output, unless the version computes a column of that name. For each row,
// it holds the contribution of each model column to the score, followed by the base value. Their sum equals the result
// of predict.Scorer.AppendRawScores.
const ContributionsName = "contributions"

// maxExplained is the maximum number of rows in a request for contributions. One row costs as much as thousands of
// predictions.
const maxExplained = 64

// withoutBuiltInOutput returns the requested outputs without a built-in one, and whether that was among them. A column of the same name
// that the version computes takes precedence.
func (v *version) withoutBuiltInOutput(outputs []string, name string) (others []string, found bool) {
	at := slices.Index(outputs, name)
	if at < 0 || v.hasOwnOutput(name) {
		return outputs, false
	}
	return slices.Concat(outputs[:at], outputs[at+1:]), true
}

// maxContributionPredictions returns an upper bound on the number of predictions that a call with contributions needs.
func (v *version) maxContributionPredictions(o *requestedOutputs, rows int) (int, error) {
	if task.OwnContributions.In(v.model.Spec()) { // its contributions cost nothing
		return rows, nil
	}
	if rows > maxExplained {
		return 0, tidemill.Invalid("the request asks for the contributions of %d rows", "ask about at most 64 rows at a time", rows)
	}
	each := 1
	if o.background != nil {
		each += attribution.ShapleyPredictionCount(len(v.model.Columns()), int(o.background.rows.NumRows()))
	}
	if o.words {
		each += len(v.textFeatures()) * attribution.WordsScored
	}
	return rows * each, nil
}

// prepareRowsForContributions prepares rows for computing contributions. It keeps only the columns that predictions need, and converts
// them to the types to which requests are decoded. The caller releases the result.
func (v *version) prepareRowsForContributions(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	var fields []arrow.Field
	var columns []arrow.Array
	defer func() {
		for _, c := range columns {
			c.Release()
		}
	}()
	for _, c := range v.model.Columns() {
		at := rows.Schema().FieldIndices(c.Name)
		if len(at) == 0 {
			return nil, fmt.Errorf("the rows have no column %q: %w", c.Name, tidemill.ErrCorrupt)
		}
		col, err := v.columns[v.columnIndex(c.Name)].castToDecodedType(rows.Column(at[0]))
		if err != nil {
			return nil, fmt.Errorf("column %q: %w", c.Name, err)
		}
		fields, columns = append(fields, arrow.Field{Name: c.Name, Type: col.DataType(), Nullable: true}), append(columns, col)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, rows.NumRows()), nil
}

// castToDecodedType converts values to the type that requests are decoded to. The caller releases the result.
func (c *inputColumn) castToDecodedType(values arrow.Array) (arrow.Array, error) {
	if arrow.TypeEqual(values.DataType(), c.batch) {
		values.Retain()
		return values, nil
	}
	convert := func(values arrow.Array, shape ...int64) (arrow.Array, error) {
		datatype, raw, err := tensor.Encode(values)
		if err != nil {
			return nil, err
		}
		return c.decodeToArrow(&Input{Name: c.name, Datatype: datatype, Shape: shape, Raw: raw, Nulls: tensor.FormatNullPositions(values)})
	}
	lists, ok := values.(array.ListLike)
	if !ok {
		return convert(values, int64(values.Len()))
	}
	var rows []arrow.Array
	defer func() {
		for _, r := range rows {
			r.Release()
		}
	}()
	for i := range lists.Len() {
		from, to := lists.ValueOffsets(i)
		some := array.NewSlice(lists.ListValues(), from, to)
		row, err := convert(some, 1, to-from)
		some.Release()
		if err != nil {
			return nil, err
		}
		rows = append(rows, row)
	}
	return array.Concatenate(rows, memory.DefaultAllocator)
}

// computeContributions computes the column contributions for rows that have already been predicted.
func (v *version) computeContributions(ctx context.Context, rows arrow.RecordBatch, against *shapleyBackground, s *predict.Scorer, predictions []float32, t *queuedRequest) (*Made, error) {
	if task.OwnContributions.In(v.model.Spec()) {
		return ownContributions(rows, s)
	}
	columns := v.model.Columns()
	m := &Made{Name: ContributionsName, Datatype: "FP64", Classes: v.classes, Width: []int64{int64(len(columns) + 1)}}
	if k := v.model.Outputs(); k > 1 {
		m.Width = append(m.Width, int64(k))
	}
	for _, c := range columns {
		m.Columns = append(m.Columns, c.Name)
	}
	add := func(values []float64) { // appends the contributions of one row, whose last element is the base value
		values[len(values)-1] += v.model.Spec().Label.Offset
		for _, x := range values {
			m.Raw = binary.LittleEndian.AppendUint64(m.Raw, math.Float64bits(x))
		}
	}
	if v.constant != nil {
		for answer := range slices.Chunk(predictions, len(v.constant)) {
			base := predict.ToRawScores(answer, predict.PredictsNumbers(v.model.Spec()))
			add(append(make([]float64, len(columns)*len(base)), base...))
		}
		return m, nil
	}
	m.Background = against.source
	all, err := v.prepareRowsForContributions(rows)
	if err != nil {
		return nil, err
	}
	defer all.Release()
	for i := range all.NumRows() {
		row := all.NewSlice(i, i+1)
		values, err := attribution.ShapleyValues(row, against.rows, s.AppendMixedScores, func(scored int) error { return t.yieldBetweenParts(ctx, scored) })
		row.Release()
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(values, func(x float64) bool { return x-x != 0 }) {
			return nil, tidemill.Invalid("the contributions to the prediction of row %d are not finite", "its values overflow when combined with those of the background rows", i)
		}
		add(values)
	}
	return m, nil
}

// ownContributions returns the contributions that a model's stepper computes. Their base value is 0.
func ownContributions(rows arrow.RecordBatch, s *predict.Scorer) (*Made, error) {
	step, err := s.StepperForRows(rows)
	if err != nil {
		return nil, err
	}
	columns, values := step.(predict.ContributionStepper).Contributions(int(rows.NumRows()))
	m := &Made{Name: ContributionsName, Datatype: "FP64", Columns: columns, Width: []int64{int64(len(columns) + 1)}}
	for row := range slices.Chunk(values, len(columns)) {
		for _, x := range append(row, 0) {
			m.Raw = binary.LittleEndian.AppendUint64(m.Raw, math.Float64bits(x))
		}
	}
	return m, nil
}
