package features

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/text/colname"
)

// renamedColumns returns the renames that the table shows. A job file mostly names a feature after its transform, which the table lacks.
// Such a name is therefore used only if it hides a column of the input.
func renamedColumns(s *tidemill.Spec, input *arrow.Schema, isStatement bool) []tidemill.FeatureSpec {
	return slices.DeleteFunc(expr.Renames(s), func(f tidemill.FeatureSpec) bool { return !isStatement && !input.HasField(f.Name) })
}

// withNewNames returns the rows with a copy of each renamed column under its new name. Like an expression, the copy replaces a column of
// that name.
func withNewNames(s rowset.Set, renamed []tidemill.FeatureSpec) rowset.Set {
	if len(renamed) == 0 {
		return s
	}
	names, sources := colname.ListFromSchema(s.Schema), colname.ListFromSchema(s.Schema)
	for _, f := range renamed {
		from, ok := colname.Field(s.Schema, f.Column)
		if !ok {
			continue
		}
		if replaced, ok := colname.Field(s.Schema, f.Name); ok {
			at := s.Schema.FieldIndices(replaced.Name)[0]
			names[at], sources[at] = f.Name, from.Name
		} else {
			names, sources = append(names, f.Name), append(sources, from.Name)
		}
	}
	schemaFor := func(in *arrow.Schema) *arrow.Schema { // a column of a topic may be widened from one batch to the next
		fields := make([]arrow.Field, len(names))
		for i, source := range sources {
			fields[i] = in.Field(in.FieldIndices(source)[0])
			fields[i].Name = names[i]
		}
		return arrow.NewSchema(fields, nil)
	}
	return s.Map(schemaFor(s.Schema), func(batch arrow.RecordBatch) (arrow.RecordBatch, error) {
		columns := make([]arrow.Array, len(sources))
		for i, source := range sources {
			columns[i] = batch.Column(batch.Schema().FieldIndices(source)[0])
		}
		return array.NewRecordBatch(schemaFor(batch.Schema()), columns, batch.NumRows()), nil
	})
}
