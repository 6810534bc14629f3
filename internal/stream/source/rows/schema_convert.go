package rows

import (
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// SchemaConverter converts record batches to one target schema. It caches the column mapping for the last input schema, so a
// producer whose schema does not change costs only a pointer comparison. It is safe for concurrent use.
type SchemaConverter struct {
	target *arrow.Schema
	mem    memory.Allocator

	mu   sync.Mutex
	last *arrow.Schema // the most recent input schema; guarded by mu
	// idx holds, for each target column, its index in the most recent input schema. It is nil if that schema equals the
	// target. It is guarded by mu.
	idx []int
}

// NewSchemaConverter returns a SchemaConverter for target, which must have passed Check. mem allocates new columns; nil means the Go
// heap.
func NewSchemaConverter(target *arrow.Schema, mem memory.Allocator) *SchemaConverter {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	return &SchemaConverter{target: target, mem: mem}
}

// Schema returns the target schema.
func (f *SchemaConverter) Schema() *arrow.Schema { return f.target }

func (f *SchemaConverter) columnMapping(s *arrow.Schema) (idx []int, same bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s == f.last {
		return f.idx, f.idx == nil, nil
	}
	if Same(f.target, s) {
		f.last, f.idx = s, nil
		return nil, true, nil
	}
	idx, err = mapTopicColumnsToSchema(f.target, s)
	if err != nil {
		return nil, false, err
	}
	f.last, f.idx = s, idx
	return idx, false, nil
}

// Fit converts rows to the target schema. It reorders and widens columns, and fills absent columns with nulls. It
// returns tidemill.ErrInvalid for a column that the target lacks, a type that cannot be widened to the target's, or a
// null in a column that is not nullable. The caller releases the result; rows is untouched.
func (f *SchemaConverter) Fit(rows arrow.RecordBatch) (arrow.RecordBatch, error) {
	idx, same, err := f.columnMapping(rows.Schema())
	if err != nil {
		return nil, err
	}
	for i := range f.target.NumFields() {
		t := f.target.Field(i)
		if t.Nullable {
			continue
		}
		at := i
		if !same {
			at = idx[i]
		}
		if c := rows.Column(at); c.NullN() > 0 {
			return nil, tidemill.Invalid("column %q is not nullable, but %d of %d rows have no value", "give every row a value", t.Name, c.NullN(), c.Len())
		}
	}
	if same {
		if rows.Schema() == f.target {
			rows.Retain()
			return rows, nil
		}
		return array.NewRecordBatch(f.target, rows.Columns(), rows.NumRows()), nil
	}
	cols := make([]arrow.Array, len(idx))
	for i, at := range idx {
		if at >= 0 {
			if cols[i] = rows.Column(at); !arrow.TypeEqual(cols[i].DataType(), f.target.Field(i).Type) {
				cols[i] = widenArray(cols[i], f.target.Field(i).Type, f.mem)
				defer cols[i].Release()
			}
			continue
		}
		cols[i] = array.MakeArrayOfNull(f.mem, f.target.Field(i).Type, int(rows.NumRows()))
		defer cols[i].Release()
	}
	return array.NewRecordBatch(f.target, cols, rows.NumRows()), nil
}

// Concat joins batches of one schema, in order. The caller releases the result and still
// owns the parts. One part is returned as it is.
func Concat(parts []arrow.RecordBatch, mem memory.Allocator) (arrow.RecordBatch, error) {
	if len(parts) == 1 {
		parts[0].Retain()
		return parts[0], nil
	}
	return concat(parts, mem)
}

// Retained returns rec with one more reference.
func Retained(rec arrow.RecordBatch) arrow.RecordBatch {
	rec.Retain()
	return rec
}

// Copy returns a copy of rec that shares no memory with it. The caller releases both.
func Copy(rec arrow.RecordBatch, mem memory.Allocator) (arrow.RecordBatch, error) {
	return concat([]arrow.RecordBatch{rec}, mem)
}

func concat(parts []arrow.RecordBatch, mem memory.Allocator) (arrow.RecordBatch, error) {
	if mem == nil {
		mem = memory.DefaultAllocator
	}
	var n int64
	for _, p := range parts {
		n += p.NumRows()
	}
	schema := parts[0].Schema()
	cols := make([]arrow.Array, schema.NumFields())
	defer ReleaseAll(cols)
	same := make([]arrow.Array, len(parts))
	for i := range cols {
		for j, p := range parts {
			same[j] = p.Column(i)
		}
		c, err := array.Concatenate(same, mem)
		if err != nil {
			return nil, err
		}
		cols[i] = c
	}
	return array.NewRecordBatch(schema, cols, n), nil
}
