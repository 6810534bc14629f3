package graphfile

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// Tables returns the sparse tables that the model needs, in the manifest's order.
func (f *File) Tables() []tidemill.TableSpec {
	out := make([]tidemill.TableSpec, len(f.Manifest.Tables))
	for i, t := range f.Manifest.Tables {
		out[i] = tidemill.TableSpec{Name: t.Name, Dim: t.Dim, Init: tidemill.Init{Kind: initKinds[t.Init.Kind], Scale: t.Init.Scale}}
	}
	return out
}

// Tensors returns the dense tensors that the model needs, in the order of its parameters. Their initial values are in
// f.Initial; the Init field of the results does not apply.
func (f *File) Tensors() []tidemill.TensorSpec {
	out := make([]tidemill.TensorSpec, len(f.Manifest.Parameters))
	for i, p := range f.Manifest.Parameters {
		out[i] = tidemill.TensorSpec{Name: p.Name, Shape: slices.Clone(p.Shape)}
	}
	return out
}

// RowCost estimates the number of multiplications in the prediction of one row. It assumes that each dense weight is used once
// at each position of the longest sequence among the inputs.
func (f *File) RowCost() int64 {
	weights := int64(1) // a graph without dense weights has a cost too
	for _, values := range f.Initial {
		weights += int64(len(values))
	}
	longest := int64(1)
	for i := range f.Manifest.Inputs {
		shape, positions := f.Manifest.Inputs[i].Shape, int64(1)
		for axis := 1; axis < len(shape)-1; axis++ {
			positions *= int64(shape[axis])
		}
		longest = max(longest, positions)
	}
	return weights * longest
}

// A Binding maps each input of a graph to its source in engine.Inputs.
type Binding struct {
	// Columns[i] lists the columns of Inputs.Dense that feed input i, in row-major order. It is nil unless the input is
	// of kind Numbers.
	Columns [][]int
	// Field[i] is the sparse field of an input of kind Rows or Present; -1 for others.
	Field []int
	// Table[i] is the table of an input of kind Rows; -1 for others.
	Table []int
	// Label[i] is the index in Spec.MoreLabels of an input of kind Label or Known; -1 for the job's label and for other kinds.
	Label []int
	// Uses[t][f] reports whether field f looks up rows in table t.
	Uses [][]bool
}

// Fit binds the file's inputs to the features of spec, which have the given shape. It returns tidemill.ErrInvalid if a
// feature is missing, unused or of the wrong kind, or if the graph predicts another type of label.
func (f *File) Fit(spec *tidemill.Spec, shape engine.Shape) (*Binding, error) {
	m := &f.Manifest
	if err := f.checkLabelsFit(spec); err != nil {
		return nil, err
	}
	b := &Binding{
		Columns: make([][]int, len(m.Inputs)), Field: make([]int, len(m.Inputs)), Table: make([]int, len(m.Inputs)),
		Label: make([]int, len(m.Inputs)), Uses: make([][]bool, len(m.Tables)),
	}
	for t := range b.Uses {
		b.Uses[t] = make([]bool, shape.Fields)
	}
	features := slices.Clone(spec.Features)
	for i := range features {
		if mh := features[i].MultiHot; mh != nil {
			own := *mh
			features[i].MultiHot = &own
		}
		features[i].Bucketize, features[i].Vocabulary = nil, nil // bucket bounds and vocabularies are not needed here
		feature.SetDefaults(&features[i])
	}
	used := map[string]bool{}
	for i := range m.Inputs {
		in := &m.Inputs[i]
		b.Field[i], b.Table[i], b.Label[i] = -1, -1, labelIndex(spec, in.Name)
		switch in.Kind {
		case Numbers:
			for _, name := range in.Features {
				at := slices.Index(shape.DenseNames, name)
				if at < 0 {
					return nil, missingFeatureError(in, name, "a number", shape.DenseNames, shape.FieldNames)
				}
				b.Columns[i] = append(b.Columns[i], at)
				used[name] = true
			}
		case Rows, Present:
			at := slices.Index(shape.FieldNames, in.Feature)
			if at < 0 {
				return nil, missingFeatureError(in, in.Feature, "ids", shape.FieldNames, shape.DenseNames)
			}
			if err := checkInputFitsAllIDs(in, features); err != nil {
				return nil, err
			}
			b.Field[i] = at
			used[in.Feature] = true
			if in.Kind == Rows {
				b.Table[i] = slices.IndexFunc(m.Tables, func(t Table) bool { return t.Name == in.Table })
				b.Uses[b.Table[i]][at] = true
			}
		}
	}
	if err := b.checkSharedEmbeddings(features, shape); err != nil {
		return nil, err
	}
	for i := range features {
		for _, part := range features[i].Cross {
			used[part] = true
		}
	}
	for _, name := range slices.Concat(shape.FieldNames, shape.DenseNames) {
		if !used[name] {
			return nil, tidemill.Invalid("feature %q is not an input of the graph", "leave it out; the graph takes "+strings.Join(f.Features(), ", "), name)
		}
	}
	return b, nil
}

// checkLabelsFit checks that the job has a label of the right type for each output that has a loss.
func (f *File) checkLabelsFit(spec *tidemill.Spec) error {
	isProbability := f.TakesProbabilities() && spec.Label.Type == tidemill.Regression
	if own := &f.Manifest.Label; own.Type != "" && !isProbability {
		if err := own.checkFits("the graph", &spec.Label); err != nil {
			return err
		}
	}
	for _, o := range f.Manifest.Outputs {
		if o.Label == nil {
			continue
		}
		at := labelIndex(spec, o.Name)
		if at < 0 {
			return tidemill.Invalid("the job has no label for output %q", "add it to more_labels", o.Name)
		}
		if err := o.Label.checkFits("output "+o.Name, new(spec.MoreLabels[at].Label())); err != nil {
			return err
		}
	}
	return nil
}

// checkFits checks that a job's label has this type. learner names the graph or its output.
func (l *LabelType) checkFits(learner string, label *tidemill.LabelSpec) error {
	kind, classes := cmp.Or(label.Type, tidemill.Binary), 0
	if kind == tidemill.Multiclass {
		classes = len(label.Classes)
	}
	if kind != l.Type || classes != l.Classes {
		return tidemill.Invalid("%s learns a %s label (%d classes), and the job's is %s (%d classes)",
			"change the job's label, or export the model with another loss", learner, l.Type, l.Classes, kind, classes)
	}
	return nil
}

// checkSharedEmbeddings returns an error if the spec makes features share embeddings, but the graph looks one of them up in no
// table of the others.
func (b *Binding) checkSharedEmbeddings(features []tidemill.FeatureSpec, shape engine.Shape) error {
	sharing := map[string][]int{} // the fields that use each id space, by the id space's name
	for i := range features {
		if field := slices.Index(shape.FieldNames, features[i].Name); field >= 0 {
			ids := cmp.Or(features[i].IDs, features[i].Name)
			sharing[ids] = append(sharing[ids], field)
		}
	}
	for _, ids := range slices.Sorted(maps.Keys(sharing)) {
		for _, field := range sharing[ids] {
			others := slices.DeleteFunc(slices.Clone(sharing[ids]), func(other int) bool { return other == field })
			if len(others) > 0 && !slices.ContainsFunc(others, func(other int) bool { return b.sharesTable(field, other) }) {
				return tidemill.Invalid("features %q and %q share ids, and the graph looks them up in different embeddings",
					"apply one Embedding layer to both inputs, or leave ids out", shape.FieldNames[field], shape.FieldNames[others[0]])
			}
		}
	}
	return nil
}

// sharesTable reports whether two fields look up rows in a common table, or neither looks up any, as the parts of a cross.
func (b *Binding) sharesTable(x, y int) bool {
	return slices.ContainsFunc(b.Uses, func(uses []bool) bool { return uses[x] && uses[y] }) ||
		!slices.ContainsFunc(b.Uses, func(uses []bool) bool { return uses[x] || uses[y] })
}

// Features returns the names of the features that the graph takes, each once, in order of its
// inputs.
func (f *File) Features() []string {
	var names []string
	for i := range f.Manifest.Inputs {
		in := &f.Manifest.Inputs[i]
		for _, name := range append(slices.Clone(in.Features), in.Feature) {
			if name != "" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names
}

// missingFeatureError returns the error for a feature that the job lacks or that has the wrong kind.
func missingFeatureError(in *Input, name, want string, have, other []string) error {
	if slices.Contains(other, name) {
		if want == "ids" {
			return tidemill.Invalid("feature %q is a number, but the graph needs ids to look up rows of table %s",
				"give the feature bucketize, or hash: {} to take its values as ids", name, in.Table)
		}
		return tidemill.Invalid("feature %q has ids, and input %q of the graph takes numbers",
			"use a column of numbers, without hash, vocabulary and bucketize; or an Embedding layer in the model", name, in.Tensor)
	}
	remedy := "add it to the job's features, or name others with the export's argument features"
	if near := tidemill.Nearest(name, have); near != "" {
		remedy = "did you mean " + near + "?"
	}
	return tidemill.Invalid("the job has no feature %q, which the graph takes as %s", remedy, name, want)
}

// checkInputFitsAllIDs checks that an input can hold all the ids that its feature can have in one example.
func checkInputFitsAllIDs(in *Input, features []tidemill.FeatureSpec) error {
	find := func(name string) int {
		return slices.IndexFunc(features, func(f tidemill.FeatureSpec) bool { return f.Name == name })
	}
	i := find(in.Feature)
	if i < 0 {
		return nil // the caller has already checked that the field exists
	}
	for _, part := range features[i].Cross {
		if k := find(part); k >= 0 && features[k].MultiHot != nil {
			return tidemill.Invalid("feature %q crosses %q, which has several ids in an example", "cross only features that have a single id", in.Feature, part)
		}
	}
	if features[i].MultiHot == nil {
		return nil
	}
	room, axis := in.Positions()
	have := features[i].MultiHot.Max
	switch {
	case !axis:
		return tidemill.Invalid("feature %q has several ids in an example, and the graph takes one", "leave multi_hot out, or give the model's input a length: Input((20,))", in.Feature)
	case have > room:
		return tidemill.Invalid("feature %q has up to %d ids in an example, and the graph takes %d", "set multi_hot.max to the length of the graph's input", in.Feature, have, room)
	}
	return nil
}
