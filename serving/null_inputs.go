package serving

import (
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"google.golang.org/grpc/metadata"

	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A request holds its rows in columnar form. If one row has a value for a column and another row omits it, the second row gets a null in
// that column. A row's answer must not depend on the other rows. So the server treats a null in a windowed aggregate or a joined column as
// omitted, and computes the value.

// keepsNulls reports whether the server must leave the nulls of a request as they are, instead of computing values for them. Tools that
// replay past rows need this, because current values would leak the future into those rows. Such a request is recognized by its use of a
// pinned model version, without the header tensor.FillNullsHeader.
func keepsNulls(ctx context.Context, c *Call) bool {
	return strings.HasPrefix(c.Version, holdPrefix) && len(metadata.ValueFromIncomingContext(ctx, tensor.FillNullsHeader)) == 0
}

// nullInputs says which nulls of a request the server replaces with computed values.
type nullInputs struct {
	partial      []string // the columns with such nulls
	given        []int    // like matchedInputs.place, with the partial columns marked as not sent
	absentInputs          // for the columns that are not given
}

// planNullInputs chooses the request columns whose nulls the server replaces with computed values, and the joins that are needed to compute
// them. Only optional columns qualify: windowed aggregates and joined columns. place maps the model's columns to the request's inputs.
func (r *admittedRequest) planNullInputs(batch arrow.RecordBatch, place []int, absent absentInputs) nullInputs {
	v, plan := r.version, nullInputs{given: place, absentInputs: absent}
	if r.keepsNulls || (v.windows == nil && v.lookups == nil) {
		return plan
	}
	for i, sent := range batch.Columns() {
		if sent.NullN() == 0 {
			continue
		}
		at := v.columnIndex(batch.ColumnName(i))
		isAggregate := v.columns[at].role == roleMade && v.windows != nil
		if !isAggregate && !v.columns[at].joined {
			continue
		}
		without := slices.Clone(plan.given)
		without[at] = 0
		if absent, err := v.planAbsentInputs(r.call, r.derived, without); err == nil {
			plan = nullInputs{append(plan.partial, batch.ColumnName(i)), without, absent}
		}
	}
	return plan
}

// addAndFillColumns appends the columns that batch lacks, and fills in the nulls of the columns named in partial. The function add computes
// missing columns, so the columns in partial are hidden from it and computed too. In the result, these columns keep their positions and
// their non-null values. The caller releases both batch and the result.
func addAndFillColumns(batch arrow.RecordBatch, partial []string, add func(arrow.RecordBatch) (arrow.RecordBatch, error)) (arrow.RecordBatch, error) {
	if len(partial) == 0 {
		return add(batch)
	}
	var fields []arrow.Field
	var columns []arrow.Array
	for i, f := range batch.Schema().Fields() {
		if !slices.Contains(partial, f.Name) {
			fields, columns = append(fields, f), append(columns, batch.Column(i))
		}
	}
	without := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
	defer without.Release()
	computed, err := add(without)
	if err != nil {
		return nil, err
	}
	defer computed.Release()

	fields, columns = batch.Schema().Fields(), slices.Clone(batch.Columns())
	for i := int(without.NumCols()); i < int(computed.NumCols()); i++ {
		at := batch.Schema().FieldIndices(computed.ColumnName(i))
		if len(at) == 0 {
			fields, columns = append(fields, computed.Schema().Field(i)), append(columns, computed.Column(i))
			continue
		}
		filled, err := coalesce(columns[at[0]], computed.Column(i))
		if err != nil {
			return nil, err
		}
		defer filled.Release()
		columns[at[0]] = filled
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows()), nil
}

// coalesce merges two columns, as COALESCE does in SQL. Each row of the result has its value from the column sent, or from the column
// computed if that value is null. The caller releases the result.
func coalesce(sent, computed arrow.Array) (arrow.Array, error) {
	// Convert computed to the request's type, which may be wider, such as int64 for int32.
	if !arrow.TypeEqual(sent.DataType(), computed.DataType()) {
		b := array.NewBuilder(memory.DefaultAllocator, sent.DataType())
		defer b.Release()
		for i := range computed.Len() {
			if err := b.AppendValueFromString(computed.ValueStr(i)); err != nil {
				return nil, err
			}
		}
		computed = b.NewArray()
		defer computed.Release()
	}
	values := make([]arrow.Array, sent.Len())
	for i := range values {
		from := sent
		if sent.IsNull(i) {
			from = computed
		}
		values[i] = array.NewSlice(from, int64(i), int64(i+1))
	}
	defer rows.ReleaseAll(values)
	return array.Concatenate(values, memory.DefaultAllocator)
}
