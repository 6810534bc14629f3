package file

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/source/rows"
)

// DetectionOf returns the Detection by which rs reads its file. For formats that store types, Samples is empty; the caller
// can take samples from the typed rows.
func DetectionOf(rs Rows) Detection {
	switch t := rs.(type) {
	case *textRows:
		return *t.decision
	case *batchRows:
		return Detection{Format: t.format, Columns: columnsOf(t.schema), Warnings: t.warnings}
	}
	return Detection{Columns: columnsOf(rs.Schema())}
}

func columnsOf(schema *arrow.Schema) []Column {
	out := make([]Column, schema.NumFields())
	for i, f := range schema.Fields() {
		out[i] = Column{Name: f.Name, Type: rows.TypeName(f.Type), Samples: []string{}}
	}
	return out
}
