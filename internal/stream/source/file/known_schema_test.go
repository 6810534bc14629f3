package file

import (
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"pgregory.net/rapid"
)

// OpenWithKnownSchema reads machine-written text. Whenever it succeeds, it returns the same rows as OpenRows.
func TestExactAgreesWithInference(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "n", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "x", Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		{Name: "at", Type: timestampType, Nullable: true}, {Name: "s", Type: arrow.BinaryTypes.String, Nullable: true},
	}, nil)
	plain := [][]string{{"1", "-20", "3.0"}, {"1.5", "1.234", "2e3"}, {`"2026-03-04"`, `"2026-03-04T10:00:00.5+01:00"`}, {`"a"`, `"b, c"`, `"007"`, `"NA"`, `""`}}
	other := [][]string{{`"1,234"`, `"NA"`, `""`}, {`"1,5"`, `"1,234"`, `"5 kg"`}, {`"03/04/2026"`, `"03/14/2026"`}, {"7"}}
	rapid.Check(t, func(r *rapid.T) {
		format, odd := rapid.SampledFrom([]Format{CSV, JSONL}).Draw(r, "format"), false
		lines := map[Format][]string{CSV: {"n,x,at,s"}}[format]
		for range rapid.IntRange(1, 4).Draw(r, "rows") {
			var cells []string
			for i, from := range plain {
				if rapid.IntRange(0, 9).Draw(r, "odd") == 9 {
					from, odd = other[i], true
				}
				cells = append(cells, rapid.SampledFrom(from).Draw(r, "value"))
				if format == JSONL {
					cells[i] = `"` + schema.Field(i).Name + `":` + cells[i]
				}
			}
			line := strings.Join(cells, ",")
			if format == JSONL {
				line = "{" + line + "}"
			}
			lines = append(lines, line)
		}
		text := strings.Join(lines, "\n")
		read := func(rs Rows, err error) ([]string, error) {
			if err != nil {
				return nil, err
			}
			defer rs.Close()
			return all(rs, 100)
		}
		got, err := read(OpenWithKnownSchema("t", []byte(text), format, schema))
		if err != nil && odd {
			return
		}
		want, wantErr := read(OpenRows("t", strings.NewReader(text), Options{Format: format, Header: format == CSV, Schema: schema}))
		if err != nil || wantErr != nil || !slices.Equal(got, want) {
			r.Fatalf("%s\nis %v, %v; want %v, %v", text, got, err, want, wantErr)
		}
	})
}
