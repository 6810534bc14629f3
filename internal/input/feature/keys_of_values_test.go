package feature

import (
	"errors"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// The key of a value is the id that a row with that value gets.
func TestKeysOfValuesEqualThoseOfRows(t *testing.T) {
	type spec = tidemill.FeatureSpec
	text, whole, hash := arrow.BinaryTypes.String, arrow.PrimitiveTypes.Int64, &tidemill.HashSpec{}
	listed := &tidemill.Vocabulary{Values: []string{"a"}}
	for name, c := range map[string]struct {
		feature           spec
		column            arrow.DataType
		cell              string // as JSON
		value, impossible string
	}{
		"text":            {spec{Hash: hash}, text, `"7"`, "7", ""},
		"accents":         {spec{Hash: hash}, text, `"\u00e9"`, "e\u0301", ""},
		"missing":         {spec{Hash: hash}, text, `null`, "", ""},
		"integer":         {spec{Hash: hash}, whole, `-7`, "-7", "[UNK]"},
		"float":           {spec{Hash: hash}, arrow.PrimitiveTypes.Float32, `0.1`, "0.1", "x"},
		"shared ids":      {spec{Hash: hash, IDs: "other"}, whole, `7`, "7", "7.5"},
		"hash buckets":    {spec{Hash: &tidemill.HashSpec{Buckets: 10}}, text, `"a"`, "a", ""},
		"vocabulary":      {spec{Vocabulary: listed}, text, `"a"`, "a", ""},
		"unlisted values": {spec{Vocabulary: listed}, text, `"b"`, "[UNK]", ""},
		"split text":      {spec{MultiHot: &tidemill.MultiHot{Separator: ","}}, text, `"a b"`, "a b", "a,b"},
		"words":           {spec{MultiHot: &tidemill.MultiHot{Words: true}}, text, `"Word"`, "word", "Word"},
		"list":            {spec{MultiHot: &tidemill.MultiHot{}}, arrow.ListOf(whole), `[7]`, "7", "x"},
		"buckets":         {spec{Log1p: true, Bucketize: &tidemill.Bucketize{Edges: []float64{1, 2}}}, whole, `5`, "3", "x"},
		"part of a time":  {spec{Part: tidemill.PartMonth}, arrow.FixedWidthTypes.Timestamp_ms, `"2024-03-05T00:00:00Z"`, "3", "March"},
	} {
		t.Run(name, func(t *testing.T) {
			p, schema := planOfOneColumn(t, c.column, c.feature)
			rows, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader(`[{"y": 1, "x": `+c.cell+`}]`))
			if err != nil {
				t.Fatal(err)
			}
			defer rows.Release()
			var in engine.Inputs
			if err := p.Sparse(p.NewWorkspace(), &in, rows, p.NewState()); err != nil {
				t.Fatal(err)
			}
			keyOf, err := p.KeysOfValues(0)
			if err != nil {
				t.Fatal(err)
			}
			if key, ok := keyOf(c.value); !ok || key != in.IDs[0] {
				t.Errorf("the key is %x (%t), and the row's id is %x", key, ok, in.IDs[0])
			}
			if _, ok := keyOf(c.impossible); ok && c.impossible != "" {
				t.Errorf("%q has a key", c.impossible)
			}
		})
	}
}

func TestLearnedKeysAreUnknown(t *testing.T) {
	for _, f := range []tidemill.FeatureSpec{{Vocabulary: &tidemill.Vocabulary{LearnRows: 100}}, {Bucketize: &tidemill.Bucketize{Quantiles: 4}}} {
		p, _ := planOfOneColumn(t, arrow.PrimitiveTypes.Int64, f)
		if _, err := p.KeysOfValues(0); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%+v: %v", f, err)
		}
	}
}

// planOfOneColumn compiles a graph's only feature, for a column x.
func planOfOneColumn(t *testing.T, column arrow.DataType, f tidemill.FeatureSpec) (*Plan, *arrow.Schema) {
	t.Helper()
	f.Column = "x"
	schema := arrow.NewSchema([]arrow.Field{{Name: "x", Type: column, Nullable: true}, {Name: "y", Type: arrow.PrimitiveTypes.Int64}}, nil)
	p, err := Compile(&tidemill.Spec{
		Label: tidemill.LabelSpec{Column: "y"}, Features: []tidemill.FeatureSpec{f},
		Architecture: tidemill.Architecture{Kind: tidemill.Graph},
	}, schema)
	if err != nil {
		t.Fatal(err)
	}
	return p, schema
}
