package serving

import (
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/text/jsonread"
)

// This file returns the columns that a version derives from a request's rows before it predicts: joined columns, windowed
// aggregates and computed columns.

// Made is an extra output of a request, such as a derived column. It is a tensor with one element per row, or with the
// dimensions Width per row.
type Made struct {
	Name, Datatype string
	Raw            []byte   // little-endian elements; each BYTES element has a 4-byte length prefix
	Nulls          string   // comma-separated positions of the missing elements
	Width          []int64  // dimensions after the row dimension, for contributions, list columns and vectors
	Unpadded       bool     // a row has all its elements or is missing as a whole; true for the outputs of a graph
	Columns        []string // for contributions: the names of the contributing columns
	Classes        []string // for contributions: the class labels, as in Description
	Background     string   // for contributions: "recent" or "probes"; empty if the constant baseline answers
}

// Shape returns the shape of the tensor for the given number of rows.
func (m *Made) Shape(rows int) []int64 { return append([]int64{int64(rows)}, m.Width...) }

// Elements returns the number of elements in the tensor for the given number of rows.
func (m *Made) Elements(rows int) int {
	for _, n := range m.Width {
		rows *= int(n)
	}
	return rows
}

// derivedColumnsOf returns the derived columns that a model reads: the joined ones, and then those of the job's spec in its order.
func derivedColumnsOf(m *predict.Model) ([]Field, error) {
	of := map[string]arrow.DataType{}
	for _, c := range m.Features().Computed() {
		of[c.Name] = c.Type
	}
	var names []string
	for _, in := range acceptedInputs(m) {
		if in.joined && in.role == roleAlways {
			names = append(names, in.Name)
		}
		if in.role == roleMade || in.role == roleOption || in.joined {
			of[in.Name] = in.Type
		}
	}
	for _, c := range windowed.Columns(m.Spec()) {
		names = append(names, c.Name)
	}
	var all []Field
	for i, name := range names {
		if t, ok := of[name]; ok && !slices.Contains(names[i+1:], name) {
			f, err := outputField(name, t)
			if err != nil {
				return nil, err
			}
			all = append(all, f)
		}
	}
	return all, nil
}

// outputField describes the tensor of an output with the Arrow type t.
func outputField(name string, t arrow.DataType) (Field, error) {
	shape := []int64{-1}
	if list, ok := t.(arrow.ListLikeType); ok {
		t, shape = list.Elem(), []int64{-1, -1}
	}
	none := array.MakeArrayOfNull(memory.DefaultAllocator, t, 0)
	defer none.Release()
	datatype, _, err := tensor.Encode(none)
	return Field{Name: name, Datatype: datatype, Shape: shape}, err
}

// defaultOutputs returns the named outputs that a request gets unless it names its outputs.
func (v *version) defaultOutputs() (all []Field) {
	for _, f := range predict.UsualOutputs(v.model.Spec()) {
		if v.isBuiltInNamedOutput(f.Name) {
			field, _ := outputField(f.Name, f.Type) // the types of named outputs all have tensors
			all = append(all, field)
		}
	}
	for i := range v.outputs {
		all = append(all, v.outputs[i].describe())
	}
	return all
}

// isBuiltInNamedOutput reports whether name refers to one of the named outputs of package predict. A graph's output or a
// derived column of that name takes precedence.
func (v *version) isBuiltInNamedOutput(name string) bool {
	return predict.IsNamedOutput(name) && !v.hasOwnOutput(name)
}

// hasOwnOutput reports whether name is that of a graph's output or of a derived column.
func (v *version) hasOwnOutput(name string) bool {
	return v.graphOutputNamed(name) != nil || slices.ContainsFunc(v.made, func(f Field) bool { return f.Name == name })
}

// checkDerivedOutputNames returns an error if one of names is neither a derived column nor a named output of the version.
func (v *version) checkDerivedOutputNames(names []string) error {
	named := 0
	for _, name := range names {
		if v.isBuiltInNamedOutput(name) {
			if _, err := predict.OutputType(v.model.Spec(), name); err != nil {
				return err
			}
			named++
			if named > predict.MaxQuantiles+2 {
				return tidemill.Invalid("the request asks for too many quantiles", "ask for at most 100")
			}
			continue
		}
		if v.hasOwnOutput(name) {
			continue
		}
		remedy := "the output is called " + OutputName
		if others := append(v.defaultOutputs(), v.made...); len(others) > 0 {
			all := []string{OutputName}
			for _, f := range others {
				all = append(all, f.Name)
			}
			remedy = "there are " + jsonread.TruncateForMessage(strings.Join(all, ", "))
		}
		return tidemill.Invalid("the model has no output %s", remedy, Quote(name))
	}
	return nil
}

// computeDerivedOutputs returns the derived columns and named outputs of rows, which must already contain the windowed aggregates.
// The Scorer s has computed their predictions; it is nil for the constant baseline.
func (v *version) computeDerivedOutputs(rows arrow.RecordBatch, names []string, s *predict.Scorer, predictions []float32) ([]Made, error) {
	plan, out := v.model.Features(), make([]Made, len(names))
	computed := plan.Computed()
	for i, name := range names {
		var col arrow.Array
		switch o := v.graphOutputNamed(name); {
		case o != nil:
			var err error
			if out[i], err = v.computeGraphOutput(o, rows, s, predictions); err != nil {
				return nil, err
			}
			continue
		case v.isBuiltInNamedOutput(name):
			var err error
			if col, err = v.model.Output(s, name, rows, predictions); err != nil {
				return nil, err
			}
			defer col.Release()
		case slices.ContainsFunc(computed, func(c feature.Column) bool { return c.Name == name }):
			var err error
			if col, err = plan.Compute(rows, name); err != nil {
				return nil, err
			}
			defer col.Release()
		case !rows.Schema().HasField(name):
			return nil, tidemill.Invalid("the request lacks the input %s, and asks for it as an output", "leave the output out", Quote(name))
		default:
			col = rows.Column(rows.Schema().FieldIndices(name)[0])
		}
		var width []int64
		if lists, ok := col.(array.ListLike); ok {
			elements, longest, err := tensor.FlattenAndPadLists(lists)
			if err != nil {
				return nil, err
			}
			defer elements.Release()
			col, width = elements, []int64{longest}
		}
		datatype, raw, err := tensor.Encode(col)
		if err != nil {
			return nil, err
		}
		if width != nil {
			tensor.MarkPadding(datatype, raw, col)
		}
		out[i] = Made{Name: name, Datatype: datatype, Raw: raw, Nulls: tensor.FormatNullPositions(col), Width: width}
	}
	return out, nil
}
