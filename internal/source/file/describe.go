package file

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/source/rows"
)

// Describe returns the Decision by which rs reads its file. For formats that store types, Samples is empty; the caller
// can take samples from the typed rows.
func Describe(rs Rows) Decision {
	switch t := rs.(type) {
	case *textRows:
		return *t.decision
	case *batchRows:
		return Decision{Format: t.format, Columns: columnsOf(t.schema), Warnings: t.warnings}
	}
	return Decision{Columns: columnsOf(rs.Schema())}
}

func columnsOf(schema *arrow.Schema) []Column {
	out := make([]Column, schema.NumFields())
	for i, f := range schema.Fields() {
		out[i] = Column{Name: f.Name, Type: rows.TypeName(f.Type), Samples: []string{}}
	}
	return out
}
