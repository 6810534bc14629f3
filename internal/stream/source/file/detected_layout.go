package file

import (
	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// DetectedLayoutOf returns the DetectedLayout by which rs reads its file. For formats that store types, Samples is empty; the caller
// can take samples from the typed rows.
func DetectedLayoutOf(rs Rows) DetectedLayout {
	switch t := rs.(type) {
	case *textFileRows:
		return *t.decision
	case *typedFileRows:
		return DetectedLayout{Format: t.format, Columns: columnsOfSchema(t.schema), Warnings: t.warnings}
	}
	return DetectedLayout{Columns: columnsOfSchema(rs.Schema())}
}

func columnsOfSchema(schema *arrow.Schema) []Column {
	out := make([]Column, schema.NumFields())
	for i, f := range schema.Fields() {
		out[i] = Column{Name: f.Name, Type: rows.TypeName(f.Type), Samples: []string{}}
	}
	return out
}
