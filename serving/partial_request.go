package serving

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
)

// This file handles a request for some outputs of a graph, such as one of two towers, that omits the inputs of the others.

// omitIgnoredInputs returns the missing inputs that become null, and those among them that the requested outputs need after all.
func (v *version) omitIgnoredInputs(outputs, missing []string) (omitted, needed []string) {
	read := v.model.ColumnsReadBy(outputs)
	if read == nil {
		return nil, missing
	}
	return missing, slices.DeleteFunc(slices.Clone(missing), func(name string) bool { return !slices.Contains(read, name) })
}

// withNullColumns returns a batch with some more of the version's columns, all null. The caller releases it.
func (v *version) withNullColumns(batch arrow.RecordBatch, names []string) arrow.RecordBatch {
	fields, columns := batch.Schema().Fields(), slices.Clone(batch.Columns())
	for _, name := range names {
		f := v.schema.Field(v.columnIndex(name))
		nulls := array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, int(batch.NumRows()))
		defer nulls.Release()
		fields, columns = append(fields, f), append(columns, nulls)
	}
	return array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
}
