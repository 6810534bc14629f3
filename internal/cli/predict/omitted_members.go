package predict

import (
	"context"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// withOmittedMembers gives JSON events a missing value for each input that all of them omit, as a request over HTTP does.
func (q *modelSession) withOmittedMembers(ctx context.Context, events rowset.Set) rowset.Set {
	omitted := slices.DeleteFunc(q.requiredColumns(), events.Schema.HasField)
	if len(omitted) == 0 || q.signature.HasHorizon() || q.signature.HasCatalogue() {
		return events
	}
	hasInput := len(omitted) < len(q.requiredColumns())
	schema := arrow.NewSchema(append(events.Schema.Fields(), q.nullableFields(omitted)...), nil)
	converter, checked := rows.NewSchemaConverter(schema, nil), slices.Clone(q.opts.Names)
	return events.Map(schema, func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		before := len(checked)
		for i, column := range batch.Columns() {
			if name := batch.ColumnName(i); column.NullN() < column.Len() && !slices.Contains(checked, name) {
				checked = append(checked, name)
			}
		}
		suspects := slices.DeleteFunc(slices.Clone(checked[before:]), func(name string) bool { return hasInput && !colname.Resembles(name, omitted) })
		if err := q.refuseUnknownMembers(ctx, suspects); err != nil {
			return nil, err
		}
		return converter.Fit(batch)
	})
}

// refuseUnknownMembers refuses members that may be meant for an omitted input, unless the model's topic has them. Only the replica knows
// the topic's columns, so it is asked about one row of nulls.
func (q *modelSession) refuseUnknownMembers(ctx context.Context, members []string) error {
	if len(members) == 0 {
		return nil
	}
	names := slices.Concat(members, q.requiredColumns())
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema(q.nullableFields(names), nil))
	defer b.Release()
	for _, column := range b.Fields() {
		column.AppendNull()
	}
	row := b.NewRecordBatch()
	defer row.Release()
	ctx, cancel := context.WithTimeout(ctx, connect.CallTimeout)
	defer cancel()
	_, err := q.client.Predict(ctx, q.model, q.version, names, row)
	return q.explainUnreachable(ctx, err)
}

// nullableFields returns fields for columns that hold only nulls.
func (q *modelSession) nullableFields(names []string) (fields []arrow.Field) {
	for _, name := range names {
		f := arrow.Field{Name: name, Type: arrow.BinaryTypes.String, Nullable: true}
		if t := q.opts.Types[name]; t != nil {
			f.Type = t
		}
		fields = append(fields, f)
	}
	return fields
}
