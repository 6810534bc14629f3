package graphfile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Default optimizers of graphs
//
// A graph's dense weights get the optimizer of compile, because the rate of the built-in deep models ruins a transformer: its AUC was 0.735
// where Keras had 0.877. Tables get the optimizer of those models with a smaller first accumulator, 0.003, because a gradient that has
// passed several layers is small. With 0.3, rare ids hardly moved, and a DIN on MovieLens lost 0.02 of AUC. Dense weights are averaged.
// This matches one pass of Keras. A small model with the default RMSprop() keeps the job's rate, because at 0.001 a logistic regression did
// not beat a constant after 6,000 rows. Without averaging, the MMoE's AUC was 0.006 below that of Keras.
//
// A trained model gets a warm-up of 200,000 rows. Without it, 10,000 rows raised the log loss of five of seven trained models, by up to 9
// %. With it, none rose. Lower rates for the whole job did as well at first, but new ids and a drifting stream need the usual ones later. A
// new head on trained layers gets no warm-up, because it would learn nothing from a few thousand rows.

// defaultMinBatch is the default of train.min_batch, and the default batch size of Keras.
const defaultMinBatch = 32

// CompleteJob adds to s the settings that follow from the graph, and returns notes for the job's author. s is the job file's
// spec before defaults are applied. Existing settings are kept. schema holds the topic's columns and the job's computed columns.
func (f *File) CompleteJob(s *tidemill.Spec, schema *arrow.Schema) (notes []string, err error) {
	m := &f.Manifest
	f.freezeTables(s)
	f.completeLoss(&s.Architecture)
	s.Architecture.Outputs, s.Architecture.Trained = m.NamedOutputs(), m.Trained
	for k := range s.Architecture.Outputs {
		s.Architecture.Outputs[k].Ignores = f.featuresNotIn(f.readByOutput[k])
	}
	if err := cmp.Or(f.useOwnLoss(s), f.moveLabelToTarget(s)); err != nil {
		return nil, err
	}
	if err := f.completeLabels(s, schema); err != nil {
		return nil, err
	}
	f.completeFeatures(s, schema)
	if err := cmp.Or(f.markFeatures(s), f.orderHistories(s)); err != nil {
		return nil, err
	}
	s.Ignore = nil // the list of ignored columns is no longer needed, because s.Features now names every column to use
	return f.setMinBatch(s), f.shareIDs(s)
}

// completeLoss makes the job judge predictions by the loss that the graph is trained for, unless the job names another one.
func (f *File) completeLoss(a *tidemill.Architecture) {
	o := f.Manifest.Prediction.Objective
	if o == nil || f.Manifest.OwnLoss != nil {
		return
	}
	a.UnknownLoss = o.UnknownLoss
	if a.Loss = cmp.Or(a.Loss, o.Loss); a.Loss == o.Loss {
		a.HuberDelta = cmp.Or(a.HuberDelta, o.HuberDelta)
		a.Quantile = cmp.Or(a.Quantile, o.Quantile)
		a.CrossEntropy = o.CrossEntropy
	}
}

// freezeTables sets the optimizer "frozen" for the tables that were not trainable in the model, unless the job names an
// optimizer for them.
func (f *File) freezeTables(s *tidemill.Spec) {
	for _, t := range f.Manifest.Tables {
		if _, chosen := s.Optimizer.Tables[t.Name]; t.Frozen && !chosen {
			all := map[string]tidemill.OptimizerChoice{t.Name: {Kind: tidemill.Frozen}}
			maps.Copy(all, s.Optimizer.Tables)
			s.Optimizer.Tables = all
		}
	}
}

// completeLabels sets the types of the job's labels. It adds an entry to s.MoreLabels for each labelled output that the job
// file omits.
func (f *File) completeLabels(s *tidemill.Spec, schema *arrow.Schema) error {
	m := &f.Manifest
	m.Label.complete(&s.Label.Type, &s.Label.Classes)
	if f.TakesProbabilities() && s.Label.Type == tidemill.Regression {
		s.Architecture.Loss = cmp.Or(s.Architecture.Loss, engine.LossLogistic)
	}
	if m.Label.Type == tidemill.Binary && m.Prediction.Kind == Value && s.Architecture.Loss == "" {
		s.Architecture.Loss = "squared" // log loss is defined only for probabilities
	}
	s.MoreLabels = slices.Clone(s.MoreLabels)
	var labelled []string
	for _, o := range m.Outputs {
		if o.Label == nil {
			continue
		}
		labelled = append(labelled, o.Name)
		at := labelIndex(s, o.Name)
		if at < 0 {
			if err := f.checkDefaultLabelColumn(s, schema, o.Name); err != nil {
				return err
			}
			at, s.MoreLabels = len(s.MoreLabels), append(s.MoreLabels, tidemill.OutputLabel{Name: o.Name})
		}
		o.Label.complete(&s.MoreLabels[at].Type, &s.MoreLabels[at].Classes)
		s.Label.Missing = cmp.Or(s.Label.Missing, tidemill.MissingSkip)
	}
	for i := range s.MoreLabels {
		switch name := s.MoreLabels[i].Name; {
		case name == m.Prediction.Name:
			return tidemill.Invalid("more_labels names output %q, which is the prediction", "describe its label with the key label", name)
		case len(labelled) == 0:
			return tidemill.Invalid("the job has more_labels, and the graph learns only one label", "leave the key out, or export a model with several losses")
		case !slices.Contains(labelled, name):
			return tidemill.Invalid("more_labels names %q, which is no output with a loss", "use one of "+strings.Join(labelled, ", "), name)
		}
	}
	return nil
}

// TakesProbabilities reports whether the graph's label may be any number from 0 to 1, as for a cross-entropy. The job's label is then a
// regression.
func (f *File) TakesProbabilities() bool {
	return f.Manifest.Label.Type == tidemill.Binary && f.Manifest.Prediction.Kind == Probability
}

// checkDefaultLabelColumn checks that an additional output can take its label from the column that has the output's name.
func (f *File) checkDefaultLabelColumn(s *tidemill.Spec, schema *arrow.Schema, output string) error {
	remedy := fmt.Sprintf("add more_labels: [{name: %s, column: COLUMN}]", output)
	switch {
	case s.Label.Column == output:
		return tidemill.Invalid("label names column %q, but the graph's prediction is output %q",
			fmt.Sprintf("name the label of %s; or export the model with judge=%q; or %s", f.Manifest.Prediction.Name, output, remedy),
			output, f.Manifest.Prediction.Name)
	case !schema.HasField(output):
		return tidemill.Invalid("output %q needs a label, and the topic has no column of that name", remedy, output)
	}
	return nil
}

// labelIndex returns the index of an output's label in s.MoreLabels, or -1.
func labelIndex(s *tidemill.Spec, output string) int {
	return slices.IndexFunc(s.MoreLabels, func(l tidemill.OutputLabel) bool { return l.Name == output })
}

// complete sets a label's type and classes, unless they are set. By default the classes are numbered from 0, as in Keras.
func (l *LabelType) complete(kind *string, classes *[]string) {
	*kind = cmp.Or(*kind, l.Type)
	if *kind != tidemill.Multiclass || len(*classes) > 0 {
		return
	}
	for k := range l.Classes {
		*classes = append(*classes, strconv.Itoa(k))
	}
}

// featureIndex returns the index of the named feature in s.Features, or -1.
func featureIndex(s *tidemill.Spec, name string) int {
	return slices.IndexFunc(s.Features, func(f tidemill.FeatureSpec) bool {
		return name == cmp.Or(f.Name, f.Column, strings.Join(f.Cross, "_x_"))
	})
}

// completeFeatures adds to s each feature that the graph reads and the job file omits, provided that a column of that name exists and is
// not ignored. It then adds the settings that the graph's inputs need, such as hashing or a vector's length.
func (f *File) completeFeatures(s *tidemill.Spec, schema *arrow.Schema) {
	findOrAdd := func(name string) *tidemill.FeatureSpec {
		if at := featureIndex(s, name); at >= 0 {
			return &s.Features[at]
		}
		if !schema.HasField(name) || slices.Contains(s.Ignore, name) {
			return nil // no usable column has this name; a later check of the job against the graph reports the error
		}
		s.Features = append(s.Features, tidemill.FeatureSpec{Column: name})
		return &s.Features[len(s.Features)-1]
	}
	for i := range f.Manifest.Inputs {
		in := &f.Manifest.Inputs[i]
		for _, name := range in.Features {
			if strings.HasSuffix(name, feature.RestSuffix) || findOrAdd(name) != nil {
				continue
			}
			if vector, isFirst := strings.CutSuffix(name, "[0]"); isFirst {
				if own := findOrAdd(vector); own != nil && own.Length == 0 {
					own.Length = f.vectorLength(vector)
				}
			}
		}
		if in.Feature == "" {
			continue
		}
		if own := findOrAdd(in.Feature); own != nil {
			f.fitFeatureToIDs(own, in, schema)
		}
	}
}

// markFeatures marks the features that are targets, that take NaN, and that are exact integers.
func (f *File) markFeatures(s *tidemill.Spec) error {
	var takeNaN, whole []string
	for i := range f.Manifest.Inputs {
		in := &f.Manifest.Inputs[i]
		for _, number := range in.TakesNaN {
			takeNaN = append(takeNaN, featureOfNumber(number))
		}
		for _, number := range in.Features {
			if strings.HasSuffix(number, feature.RestSuffix) && featureIndex(s, number) < 0 {
				whole = append(whole, featureOfNumber(number))
			}
		}
	}
	targets := f.targets()
	for i := range s.Features {
		own := &s.Features[i]
		name := cmp.Or(own.Name, own.Column)
		own.Target, own.TakesNaN, own.Whole = slices.Contains(targets, name), slices.Contains(takeNaN, name), slices.Contains(whole, name)
		if own.Whole && own.Standardize != nil {
			return tidemill.Invalid("feature %q is standardized, and the model computes with it as an integer", "leave standardize out", name)
		}
	}
	return nil
}

// orderHistories decides whether the graph gets the values of recent columns, which begin with the newest, in the other order. A list
// that is padded in front ends with the newest. Otherwise only the job's author knows the order on which a model was trained.
func (f *File) orderHistories(s *tidemill.Spec) error {
	for i := range f.Manifest.Inputs {
		in := &f.Manifest.Inputs[i]
		at := featureIndex(s, in.Feature)
		if in.Feature == "" || at < 0 || !in.Ordered {
			continue
		}
		own := &s.Features[at]
		isHistory := slices.ContainsFunc(s.Columns, func(c tidemill.MemorySpec) bool { return c.Name == own.Column && c.Recent != "" })
		switch {
		case !isHistory || own.MultiHot == nil || own.MultiHot.Reverse != nil:
		case in.PadFront:
			own.MultiHot.Reverse = new(true)
		case f.Manifest.Trained:
			return tidemill.Invalid("the model depends on the order of %q, and the job does not know on which order it was trained",
				fmt.Sprintf("add the feature {column: %s, multi_hot: {reverse: true}} if its lists began with the oldest value, or false if with the newest", own.Column),
				in.Feature)
		}
	}
	return nil
}

// vectorLength returns the number of elements NAME[0], NAME[1] … that the graph reads.
func (f *File) vectorLength(name string) (n int) {
	for _, read := range f.Features() {
		if strings.HasPrefix(read, name+"[") && !strings.HasSuffix(read, feature.RestSuffix) {
			n++
		}
	}
	return n
}

// fitFeatureToIDs configures one of the job's features (own) to produce the embedding ids that a graph input (in) expects. It fills in the
// hash and multi-hot settings that the job file omits.
func (f *File) fitFeatureToIDs(own *tidemill.FeatureSpec, in *Input, schema *arrow.Schema) {
	columns, _ := schema.FieldsByName(own.Column)
	if len(columns) == 0 || own.Bucketize != nil || own.Part != "" || own.Raw || own.Standardize != nil || feature.HasFixedTransforms(own) {
		return
	}
	positions, _ := in.Positions()
	_, isList := columns[0].Type.(arrow.ListLikeType)
	isBare := own.Hash == nil && own.Vocabulary == nil
	if own.MultiHot == nil && (isList || (isBare && (positions > 1 || in.StripPunctuation) && feature.IsText(columns[0].Type))) {
		own.MultiHot = &tidemill.MultiHot{}
	}
	if own.MultiHot == nil {
		if isBare {
			own.Hash = &tidemill.HashSpec{}
		}
		return
	}
	own.MultiHot.Max = cmp.Or(own.MultiHot.Max, positions)
	own.MultiHot.Padding = cmp.Or(own.MultiHot.Padding, in.Padding)
	own.MultiHot.StripPunctuation = own.MultiHot.StripPunctuation || in.StripPunctuation
	own.MultiHot.WordPiece = own.MultiHot.WordPiece || in.WordPiece && !isList
	if in.KeepLast {
		own.MultiHot.KeepLast = cmp.Or(own.MultiHot.KeepLast, new(true))
	}
	if in.PadFront {
		own.MultiHot.PadFront = cmp.Or(own.MultiHot.PadFront, new(true))
	}
	// A graph file of format 1 does not record the id that pads short lists, so assume 0, as Keras does.
	if f.Manifest.Format == 1 && in.Kind == Present {
		own.MultiHot.Padding = cmp.Or(own.MultiHot.Padding, "0")
	}
}

// featureGroups returns the groups of two or more features that look up rows in a common table, directly or through other
// features. The groups hold indexes into s.Features, in ascending order.
func (f *File) featureGroups(s *tidemill.Spec) [][]int {
	var groups [][]int
	for _, t := range f.Manifest.Tables {
		var group []int
		for i := range f.Manifest.Inputs {
			in := &f.Manifest.Inputs[i]
			if at := featureIndex(s, in.Feature); in.Table == t.Name && at >= 0 {
				group = append(group, at)
			}
		}
		groups = slices.DeleteFunc(groups, func(earlier []int) bool {
			overlaps := slices.ContainsFunc(earlier, func(at int) bool { return slices.Contains(group, at) })
			if overlaps {
				group = append(group, earlier...)
			}
			return overlaps
		})
		slices.Sort(group)
		groups = append(groups, slices.Compact(group))
	}
	return slices.DeleteFunc(groups, func(group []int) bool { return len(group) < 2 })
}

// shareIDs makes the features that share an Embedding layer use the same ids. A value then selects the same embedding row, whichever
// of these features it occurs in. It returns an error if they cannot share ids.
func (f *File) shareIDs(s *tidemill.Spec) error {
	for _, group := range f.featureGroups(s) {
		var names, stated []string
		canShare := true
		for _, at := range group {
			own := &s.Features[at]
			names = append(names, cmp.Or(own.Name, own.Column, strings.Join(own.Cross, "_x_")))
			if own.IDs != "" && !slices.Contains(stated, own.IDs) {
				stated = append(stated, own.IDs)
			}
			canShare = canShare && own.Bucketize == nil && own.Part == "" && own.Cross == nil
		}
		if len(stated) > 1 { // the job file separates them
			continue
		}
		if !canShare {
			return tidemill.Invalid("features %s use one Embedding layer, but buckets, crosses and parts of times cannot share its rows",
				"compute their ids in columns of the job, or give each feature a layer of its own", strings.Join(names, ", "))
		}
		ids := append(stated, names[0])[0]
		for _, at := range group {
			s.Features[at].IDs = ids
		}
	}
	return nil
}

// setMinBatch sets train.min_batch if the graph's result for a row depends on the other rows of its batch, as with batch
// normalization.
func (f *File) setMinBatch(s *tidemill.Spec) (notes []string) {
	m, t := &f.Manifest, &s.Train
	if !m.HasStatistics() && !m.ComparesRows {
		return nil
	}
	if t.MinBatch == 0 {
		rows := defaultMinBatch
		if m.Optimizer != nil {
			rows = cmp.Or(m.Optimizer.Batch, rows)
		}
		t.MinBatch = max(2, min(rows, cmp.Or(t.Batch, rows), cmp.Or(t.Round, rows)))
	}
	if m.HasStatistics() && !m.HasSmallGradients() {
		notes = append(notes, fmt.Sprintf("the graph file cannot train with its stored statistics, so a batch of fewer than %d rows is scored but not learned. "+
			"Export the model again with this release", t.MinBatch))
	}
	return notes
}
