package worker

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
)

// A lane leaves out exactly the columns that no part of the job reads.
func TestUnreadColumns(t *testing.T) {
	fields := []arrow.Field{{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}}
	for _, name := range []string{"y", "a", "b", "c"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.PrimitiveTypes.Float64})
	}
	for _, name := range []string{"id", "key"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.BinaryTypes.String})
	}
	const timed = "time: {column: ts}\n"
	for _, c := range []struct{ job, unread string }{
		{"features: [{column: a}]", "b c id key ts"},
		{"features: [{column: a}, {column: b}, {column: c}, {column: id}, {column: key}]\n" + timed, ""},
		{"features: [{column: a}]\nweight: b\nwhere: C > 0", "id key ts"},
		{"features: [{column: d}]\ncolumns: [{name: d, expr: a * b}, {name: unused, expr: c}]", "id key ts"},
		{"features: [{column: s}]\ncolumns: [{name: s, sum: a * b, by: [key], within: 1h}]\n" + timed, "c id"},
		{"features: [{column: r}]\ncolumns: [{name: r, recent: id, n: 3, by: [key], within: 1h}]\n" + timed, "a b c"},
		{"features: [{column: a}]\ndedup: {column: id, within: 1h}\n" + timed, "b c key"},
	} {
		doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: y, type: regression}\narchitecture: {kind: linear}\n"+c.job), "job")
		if err != nil {
			t.Fatal(err)
		}
		m, err := model.Compile(doc.Spec, arrow.NewSchema(fields, nil))
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(slices.Sorted(maps.Keys(m.UnreadColumns())), " "); got != c.unread {
			t.Errorf("%s\nleaves out %q, want %q", c.job, got, c.unread)
		}
		m.Close()
	}
}
