package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// addPredictColumns calls add with the columns of item i, a call of PREDICT. A prediction is followed by its version
// and, for a model with series, by its mark for stale rows. So is the model's first item if all its items name an
// output or a quantile. The model's usual outputs follow, unless the item names an output.
func (s *submission) addPredictColumns(ctx context.Context, i int, add func(int, Item, arrow.DataType) error) error {
	it := s.stmt.Items[i]
	m := s.models[it.Model]
	err := s.checkModelInputs(ctx, i, it.Model)
	if err != nil {
		return err
	}
	own, t := Item{Name: it.Name, Model: it.Model, Output: outputOf(it)}, predictionType(m)
	if it.Quantile == 0 && own.Output != "" && m.Architecture.OutputIndex(own.Output) < 0 {
		err = predict.ErrNoGraphOutput(m, own.Output)
	} else if own.Output != "" {
		t, err = predict.OutputType(m, own.Output)
	}
	if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
		return s.stmt.ErrorAtSelectItem(i, in.What, in.Remedy)
	}
	if err := add(i, own, t); err != nil {
		return err
	}

	first := slices.IndexFunc(s.stmt.Items, func(o sql.PipeSelectItem) bool { return o.Model == it.Model })
	predicted := slices.ContainsFunc(s.stmt.Items, func(o sql.PipeSelectItem) bool { return o.Model == it.Model && outputOf(o) == "" })
	if own.Output != "" && (i != first || predicted) {
		return nil
	}
	incidents, err := s.outputsThatTargetTakes(ctx, it.Name, task.IncidentOutputs(m))
	if err != nil {
		return err
	}
	err = add(i, Item{Name: it.Name + "_version", Model: it.Model, Version: true}, arrow.PrimitiveTypes.Int64)
	if err == nil && task.Horizon.In(m) {
		err = add(i, Item{Name: it.Name + "_stale", Model: it.Model, Output: predict.StaleOutput}, arrow.FixedWidthTypes.Boolean)
	}
	for _, f := range slices.Concat(predict.UsualOutputs(m), incidents) {
		if err == nil && it.Output == "" {
			err = add(i, Item{Name: it.Name + "_" + f.Name, Model: it.Model, Output: f.Name}, f.Type)
		}
	}
	return err
}

// outputsThatTargetTakes returns the outputs of an item without those for which an existing target topic has no column. A
// statement can thus go on filling a topic that it created when the model had fewer outputs.
func (s *submission) outputsThatTargetTakes(ctx context.Context, item string, outputs []arrow.Field) ([]arrow.Field, error) {
	name := s.rec.Fills.Topic
	validName := source.CheckName("topic", name) == nil // prepareTarget reports an invalid one
	if len(outputs) == 0 || !validName {
		return outputs, nil
	}
	target, err := s.pipes.cfg.Source.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return outputs, nil
	}
	if err != nil {
		return nil, err
	}
	defer target.Close()
	info, err := target.Info(ctx)
	if err != nil {
		return nil, err
	}
	taken := slices.DeleteFunc(slices.Clone(outputs), func(f arrow.Field) bool { return !info.Schema.HasField(item + "_" + f.Name) })
	if len(taken) < len(outputs) {
		s.notes = append(s.notes, fmt.Sprintf("topic %s lacks columns for the incidents of %s, so they are left out; fill a new topic to get them", name, item))
	}
	return taken, nil
}

// outputOf returns the named output that a call of PREDICT asks for, or "" for the prediction.
func outputOf(it sql.PipeSelectItem) string {
	switch {
	case it.Quantile > 0:
		return predict.QuantileOutputName(it.Quantile)
	case it.Output == predict.PredictionOutput:
		return ""
	}
	return it.Output
}

// predictionType returns the type of a model's predictions.
func predictionType(m *tidemill.Spec) arrow.DataType {
	if m.Label.Type == tidemill.Multiclass {
		return arrow.FixedSizeListOf(int32(len(m.Label.Classes)), arrow.PrimitiveTypes.Float32)
	}
	if l := m.Architecture.GraphLoss; l != nil && l.Width > 1 {
		return arrow.FixedSizeListOf(int32(l.Width), arrow.PrimitiveTypes.Float32)
	}
	if m.Label.Offset != 0 {
		return arrow.PrimitiveTypes.Float64
	}
	return arrow.PrimitiveTypes.Float32
}

// readModelSpecs reads the specs of the models in PREDICT, and returns the columns that they read from the source. A
// topic in Kafka has a column for the key, the timestamp or a header of its records only if that column is named.
func (s *submission) readModelSpecs(ctx context.Context) (columns []string, err error) {
	for i, it := range s.stmt.Items {
		if it.Model == "" || s.models[it.Model] != nil {
			continue
		}
		m, err := s.readModelSpec(ctx, i, it.Model)
		if err != nil {
			return nil, err
		}
		s.models[it.Model] = m
		if readsModelTopic(m, &s.spec.Stream) {
			s.rec.Reads.ModelTopics = append(s.rec.Reads.ModelTopics, tidemill.StreamSpec{Topic: m.Stream.Topic, Kafka: m.Stream.Kafka})
		}
		read := requiredColumns(m, nil)
		if specWithInputWindowsOnly(m, &s.spec.Stream).Remembers() { // windows also read the label, the filter and the ids of rows
			read = append(read, used.Columns(m)...)
		}
		if task.Catalogue.In(m) {
			read = append(read, m.Time.Column, task.HistoryColumn)
		}
		for _, f := range task.OptionalInputs(m) {
			read = append(read, f.Name)
		}
		_, read = lookup.Needed(m.Stream.Lookups, read)
		columns = append(columns, read...)
	}
	return columns, nil
}

// readModelSpec returns the spec of the model that item i calls: that of a version, or else that of its job.
func (s *submission) readModelSpec(ctx context.Context, i int, name string) (*tidemill.Spec, error) {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf(what, args...), remedy)
	}
	if err := snapshot.CheckName("model", name); err != nil {
		return nil, wrong("", "%v", err)
	}
	numbers, err := registry.ListVersions(ctx, s.pipes.cfg.Bucket, name)
	if err != nil {
		return nil, err
	}
	var m *tidemill.Spec
	if len(numbers) > 0 {
		v, err := s.expectedVersion(ctx, name, numbers[len(numbers)-1])
		if err != nil {
			return nil, err
		}
		m = &v.Spec
	} else {
		e, err := s.pipes.cfg.Records.Get(ctx, wire.JobPrefix+name)
		if errors.Is(err, tidemill.ErrNotFound) {
			all, err := snapshot.ListFolders(ctx, s.pipes.cfg.Bucket, "models/")
			if err != nil {
				return nil, err
			}
			remedy := "train it first: CREATE MODEL " + expr.QuoteIdentifier(name) + " AS SELECT …"
			if near := tidemill.Nearest(name, all); near != "" {
				remedy = "did you mean " + expr.QuoteIdentifier(near) + "?"
			}
			return nil, wrong(remedy, "there is no model %q", name)
		}
		var a tidemill.Assignment
		if err == nil {
			a, err = jobrecord.Decode(e.Value)
		}
		if err != nil {
			return nil, err
		}
		m = &a.Spec
		s.notes = append(s.notes, fmt.Sprintf("model %s has no version yet: the pipe waits for one that serves", name))
	}
	return m, nil
}

// expectedVersion returns the version whose inputs and outputs a pipe takes for those of the model. It is the newest one,
// unless that is an import and another version serves: an import may never take over.
func (s *submission) expectedVersion(ctx context.Context, model string, newest int64) (*snapshot.VersionManifest, error) {
	bucket := s.pipes.cfg.Bucket
	v, err := snapshot.ReadVersionManifest(ctx, bucket, model, newest)
	if err != nil || !v.Version.Imported() {
		return v, err
	}
	champion, err := registry.Serving(ctx, bucket, model)
	if err != nil || champion == nil || len(champion.Constant) > 0 {
		return v, err
	}
	return snapshot.ReadVersionManifest(ctx, bucket, model, champion.Version)
}

// checkModelInputs checks that the source has the columns that the model of item i needs.
func (s *submission) checkModelInputs(ctx context.Context, i int, name string) error {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf(what, args...), remedy)
	}
	m := s.models[name]
	own := specWithInputWindowsOnly(m, &s.spec.Stream)
	if plan, err := windowed.Compile(own, s.info.Schema, nil); err == nil && own.Remembers() {
		if err := s.checkTextLengths(ctx, plan, func(in *tidemill.InputError) error { return wrong(in.Remedy, "model %s: %s", name, in.What) }); err != nil {
			return err
		}
	}
	for _, column := range requiredColumns(m, s.info.Schema) {
		if !s.info.Schema.HasField(column) {
			return wrong("read a topic that has all the columns that the model was trained on", "model %s needs the column %q, which topic %s does not have", name, column, s.info.Name)
		}
	}
	if task.Catalogue.In(m) && readsModelTopic(m, &s.spec.Stream) {
		return s.checkHistoryKeys(ctx, i, m)
	}
	return nil
}

// requiredColumns returns the topic columns from which a job's inputs are computed. topic may be nil.
func requiredColumns(s *tidemill.Spec, topic *arrow.Schema) (names []string) {
	columns, scores := windowed.Columns(s), expr.FileHashesByColumn(s)
	var column func(name string)
	column = func(name string) {
		at := slices.IndexFunc(columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
		if at < 0 {
			names = append(names, name)
			return
		}
		m := &columns[at]
		if m.Expr == "" && windowed.DependsOnLabel(s, m) { // in a topic without labels, earlier labels are missing
			names = append(names, windowed.KeyColumns(s, m.By, topic)...)
		} else {
			names = append(names, windowed.InputColumns(s, m, topic)...)
		}
		for _, input := range expr.ReferencedColumns(m.Expr) {
			if input != name && (windowed.IsAggregate(s, input) || scores[name] != nil && topic != nil && !topic.HasField(input)) {
				column(input)
			} else {
				names = append(names, input)
			}
		}
		if m.Expr == "" && windowed.NeedsEventTime(s) {
			clock := cmp.Or(feature.ComputedColumnExprs(s)[s.Time.Column], expr.QuoteIdentifier(s.Time.Column))
			names = append(names, expr.ReferencedColumns(clock)...)
		}
	}
	for _, f := range feature.WithSeriesFeatures(s) {
		if f.Column != "" {
			column(f.Column)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(feature.TrainingOnlyColumns(s), name) })
	if task.Catalogue.In(s) {
		names = append(names, historyColumns(s, topic)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
