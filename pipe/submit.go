package pipe

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// partitionSampleRows is the number of rows sampled to check how a topic's keys are spread over its partitions.
const partitionSampleRows = 1 << 16

// submission holds the state of a submit, from the SQL statement to the Record.
type submission struct {
	t     *Pipes
	stmt  *sql.Pipe
	doc   *spec.Document
	spec  *tidemill.Spec
	rec   *Record
	from  source.Topic
	info  source.Info
	notes []string
	made  bool // whether this submission created the target topic
	held  bool // whether this submission may have retained rows in the topics that the pipe reads

	oldest    jobrecord.OldestRelease // the members that support the oldest edition of the rules
	continues bool                    // whether the pipe continues an earlier pipe of its name
}

// Submit validates a statement against its topics and models, and starts the pipe. It creates the target topic if
// necessary, and returns the pipe's status and notes for the user. Errors point to the faulty part of the statement.
// The callback free must return an error if a job has the pipe's name. Calls must not be concurrent.
func (t *Pipes) Submit(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (wire.PipeStatus, []string, error) {
	s := submission{t: t}
	var err error
	if s.stmt, err = sql.TranslatePipe(o.SQL, o.File); err != nil {
		return wire.PipeStatus{}, nil, err
	}
	if err := s.check(ctx, o, free); err != nil {
		s.undo(ctx)
		return wire.PipeStatus{}, nil, err
	}
	return statusOf(s.rec, nil), s.notes, nil
}

func (s *submission) check(ctx context.Context, o *wire.PipeOrder, free func(ctx context.Context, name string) error) (err error) {
	if s.doc, err = spec.Parse(s.stmt.YAML, o.File); err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if err := s.lowerEditionForCluster(ctx); err != nil {
		return err
	}
	s.spec = s.doc.Spec
	s.spec.Label = tidemill.LabelSpec{} // a pipe has no label
	var lineage [8]byte
	_, _ = rand.Read(lineage[:])
	s.rec = &Record{
		Name: s.stmt.Name, SQL: string(bytes.TrimSpace(o.SQL)), Lineage: hex.EncodeToString(lineage[:]), Submitted: time.Now().Round(0).UTC(), State: tidemill.JobRunning,
		Reads: Reads{Stream: s.spec.Stream, Time: s.spec.Time, Columns: s.spec.Columns, Where: s.spec.Where, MaxRows: s.spec.Train.MaxRows, Rules: s.spec.Rules},
		Fills: Fills{Topic: s.stmt.Into, Key: s.stmt.Key},
	}
	if err := snapshot.CheckName("pipe", s.rec.Name); err != nil {
		return s.stmt.ErrorAt(sql.AtName, err.Error(), "")
	}
	was, revision, err := s.t.readRecord(ctx, s.rec.Name)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	if was != nil && !tidemill.JobOver(was.State) {
		return fmt.Errorf("pipe %[1]s is %[2]s; cancel it (tidemill job %[1]s cancel), or give this one a name of its own, WITH (name = '%[1]s-2'): %[3]w", was.Name, was.State, tidemill.ErrExists)
	}
	if err := free(ctx, s.rec.Name); err != nil {
		return err
	}
	if was != nil { // a pipe that continues an earlier one keeps its edition
		s.spec.Rules = was.Reads.Rules
	}
	selected, all := s.stmt.SelectedColumns()
	kafka, notes, err := source.CompletePipeKafkaSpec(ctx, s.t.cfg.Source, s.spec, selected, all)
	s.spec.Rules = s.rec.Reads.Rules
	if err == nil {
		s.spec.Stream.Kafka, s.rec.Reads.Stream.Kafka, s.notes = kafka, kafka, append(s.notes, notes...)
		s.from, err = source.OpenSpecTopic(ctx, s.t.cfg.Source, &s.spec.Stream)
	}
	if err != nil {
		remedy := ""
		if errors.Is(err, tidemill.ErrNotFound) {
			remedy = "produce rows into the topic first"
		}
		return s.errorInStatement("stream.topic", err.Error(), remedy)
	}
	defer s.from.Close()
	if s.info, err = s.from.Info(ctx); err != nil {
		return err
	}
	if err := s.checkSource(ctx, o.UntilEnd); err != nil {
		return err
	}
	schema, err := s.resolveColumns(ctx)
	if err != nil {
		return err
	}
	if err := s.checkQualify(schema); err != nil {
		return err
	}
	if err := s.checkCycle(ctx); err != nil {
		return err
	}
	if err := s.prepareTarget(ctx, schema); err != nil {
		return err
	}
	if err := s.startAfterPreviousPipe(was); err != nil {
		return err
	}
	if err := s.noteLoweredEdition(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	s.held = true
	// From here on, the source retains every row that the pipe has not read.
	if err := s.from.Retain(ctx, s.rec.Name, s.rec.Cut); err != nil {
		return err
	}
	if l := s.rec.Reads.Labels; l != nil {
		topic, err := s.t.cfg.Source.Open(ctx, l.Topic)
		if err != nil {
			return err
		}
		defer topic.Close()
		if err := newLabelJoiner(s.rec, s.from, topic, s.t.log).retainLabelsForResume(ctx, s.rec.Cut); err != nil {
			return err
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	// ignore cancellation, because an interrupted write might still start the pipe
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer stop()
	if err := s.writePipeRecord(ctx, was, revision); err != nil {
		return err
	}
	s.t.logEvent(s.rec.Name, "submitted", fmt.Sprintf("reads topic %s from %v and fills %s", s.info.Name, s.rec.Cut, s.rec.Fills.Topic))
	return nil
}

// undoWithin is the time limit for the writes that complete or undo a submission. Cancelling the submission does not
// interrupt them.
const undoWithin = 30 * time.Second

// undo cleans up after a failed submission: it releases the retained rows and deletes the topic that it created.
func (s *submission) undo(ctx context.Context) {
	if !s.made && !s.held {
		return
	}
	ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer stop()
	// A write that reported an error may still have started the pipe.
	if now, _, err := s.t.readRecord(ctx, s.rec.Name); !errors.Is(err, tidemill.ErrNotFound) && (err != nil || !tidemill.JobOver(now.State)) {
		return
	}
	if s.held {
		unread := *s.rec
		unread.Cut = nil
		s.t.releaseRetention(ctx, &unread)
	}
	if s.made {
		if err := s.t.cfg.Source.Delete(ctx, s.rec.Fills.Topic); err != nil {
			s.t.log.Warn("the topic of a refused pipe was not deleted", "topic", s.rec.Fills.Topic, "err", err)
		}
	}
}

// writePipeRecord writes the new record. was is the record of an earlier pipe that it replaces, or nil. store retries if that
// pipe has written a final checkpoint in the meantime.
func (s *submission) writePipeRecord(ctx context.Context, was *Record, revision uint64) error {
	for {
		s.rec.Format = recordFormatVersion(s.rec.Reads.Rules)
		value, err := json.Marshal(s.rec)
		if err != nil {
			return err
		}
		if was == nil {
			_, err = s.t.cfg.Records.Create(ctx, recordKey(s.rec.Name), value)
		} else {
			_, err = s.t.cfg.Records.Update(ctx, recordKey(s.rec.Name), value, revision)
		}
		if !errors.Is(err, tidemill.ErrConflict) {
			return err
		}
		lineage := was.Lineage
		if was, revision, err = s.t.readRecord(ctx, s.rec.Name); err != nil {
			return err
		}
		if was.Lineage != lineage {
			return fmt.Errorf("pipe %s was just submitted by another client: %w", was.Name, tidemill.ErrExists)
		}
		if err := s.startAfterPreviousPipe(was); err != nil {
			return err
		}
	}
}

// errorInStatement returns an input error for the spec key at path, located in the SQL statement.
func (s *submission) errorInStatement(path, what, remedy string) error {
	return s.stmt.RemapErrorPositions(&tidemill.InputError{Place: s.doc.Place(path), What: what, Remedy: remedy})
}

// checkSource validates the source topic and the columns computed from it, and sets the pipe's start and end offsets.
func (s *submission) checkSource(ctx context.Context, untilEnd bool) (err error) {
	r := &s.rec.Reads
	r.Identity = s.info.Identity
	if r.Schema, err = model.EncodeSchema(s.info.Schema); err != nil {
		return err
	}
	if _, err := s.doc.Columns(s.info.Schema); err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if s.rec.Cut, err = source.Begin(ctx, s.from, s.info, &s.spec.Stream, s.doc.Place); err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	if note := source.StartOffsetsNote(s.info, &s.spec.Stream, s.rec.Cut); note != "" {
		s.notes = append(s.notes, note)
	}
	s.rec.Cut = s.rec.Cut.Clone()
	r.Stream.Offsets = s.rec.Cut.Clone()
	if untilEnd || s.spec.Train.UntilEnd {
		r.End = s.info.Next.Clone()
	}
	if err := s.checkDedupOptions(); err != nil {
		return err
	}
	if !s.spec.Remembers() {
		return nil
	}
	plan, err := windowed.Compile(s.spec, s.info.Schema, s.doc.Place)
	if err != nil {
		return s.stmt.RemapErrorPositions(err)
	}
	for i, m := range s.spec.Columns {
		if m.Expr == "" && s.info.Schema.HasField(m.Name) {
			return s.errorInStatement(fmt.Sprintf("columns[%d].name", i), fmt.Sprintf("topic %s has a column %q", s.info.Name, m.Name), "give this one another name")
		}
	}
	return s.checkPartitioning(ctx, plan, func(in *tidemill.InputError) error {
		at := slices.IndexFunc(s.spec.Columns, func(m tidemill.MemorySpec) bool { return strings.HasPrefix(in.What, fmt.Sprintf("column %q ", m.Name)) })
		return s.errorInStatement(fmt.Sprintf("columns[%d].by", at), in.What, in.Remedy)
	})
}

// checkPartitioning rejects a topic whose partitioning splits the keys of the windowed aggregates, or whose texts are
// too long for them. locate adds the position in the statement to the error.
func (s *submission) checkPartitioning(ctx context.Context, plan *windowed.Plan, locate func(*tidemill.InputError) error) error {
	if s.info.Partitions == 1 && !plan.KeepsText() {
		return nil
	}
	seen := plan.Spread(s.info.Name)
	seen.Grown = len(s.info.Former) > 0
	var bad error
	err := source.SampleRows(ctx, s.from, s.info, partitionSampleRows, func(p int, rows arrow.RecordBatch) {
		if bad == nil {
			bad = seen.See(p, rows)
		}
		if bad == nil && plan.KeepsText() {
			bad = plan.CheckTexts(rows)
		}
	})
	if in := (*tidemill.InputError)(nil); errors.As(bad, &in) {
		bad = locate(in)
	}
	return errors.Join(err, bad)
}

// resolveColumns resolves the SELECT list into the target's columns, and returns their schema.
func (s *submission) resolveColumns(ctx context.Context) (*arrow.Schema, error) {
	topic := s.info.Schema
	computed, remembered := expr.CompileSkippingInvalid(s.spec, topic).Schema(topic), windowed.ExtendSchema(s.spec, topic)
	own := func(name string) bool {
		return slices.ContainsFunc(s.stmt.Items, func(it sql.PipeSelectItem) bool { return it.Column != "*" && it.Name == name })
	}
	var fields []arrow.Field
	add := func(i int, it Item, t arrow.DataType) error {
		if slices.ContainsFunc(fields, func(f arrow.Field) bool { return f.Name == it.Name }) {
			return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("column %q is there already", it.Name), "give one of them another name")
		}
		s.rec.Select = append(s.rec.Select, it)
		f := arrow.Field{Name: it.Name, Type: t, Nullable: true}
		if from, _ := topic.FieldsByName(it.Column); len(from) > 0 && edition.LocalTimes.In(s.rec.Reads.Rules) {
			f.Metadata = zone.Keep(from[0]) // local times stay local
		}
		fields = append(fields, f)
		return nil
	}
	for i, it := range s.stmt.Items {
		var err error
		switch {
		case it.Column == "*":
			for _, f := range topic.Fields() {
				if !own(f.Name) && err == nil { // an explicit item of the same name replaces the source column
					err = add(i, Item{Name: f.Name, Column: f.Name}, f.Type)
				}
			}
		case it.Column != "":
			f, ferr := findColumn(topic, it.Column)
			if ferr != "" {
				return nil, s.stmt.ErrorAtSelectItem(i, fmt.Sprintf("topic %s has no column %q", s.info.Name, it.Column), ferr)
			}
			name := it.Name
			if name == it.Column {
				name = f.Name
			}
			err = add(i, Item{Name: name, Column: f.Name}, f.Type)
		case it.Later != nil:
			if err = s.checkLabelJoin(ctx, it.Later); err == nil {
				err = add(i, Item{Name: it.Name, Label: true}, it.Later.Query.Function.Type())
			}
		case it.Model != "":
			err = s.addPredictColumns(ctx, i, add)
		default:
			made := remembered
			if slices.ContainsFunc(s.spec.Columns, func(m tidemill.MemorySpec) bool { return m.Name == it.Name && m.Expr != "" }) {
				made = computed
			}
			err = add(i, Item{Name: it.Name}, made.Field(made.FieldIndices(it.Name)[0]).Type)
		}
		if err != nil {
			return nil, err
		}
	}
	schema := arrow.NewSchema(fields, nil)
	if _, err := rows.Check(schema); err != nil {
		return nil, s.stmt.ErrorAtSelectItem(0, err.Error(), "")
	}
	return schema, nil
}

// checkLabelJoin validates the label topic and the join, and adds a note on the disk space that waiting rows need.
func (s *submission) checkLabelJoin(ctx context.Context, l *sql.DelayedLabel) error {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtDelayedLabel(l, fmt.Sprintf(what, args...), remedy)
	}
	topic, err := s.t.cfg.Source.Open(ctx, l.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		return wrong("produce the labels into a topic first", "%v", err)
	}
	if err != nil {
		return err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return err
	}
	out := &Labels{Topic: info.Name, Identity: info.Identity, Within: l.Within, Silence: s.stmt.Silence, Where: l.Query.Where, Function: string(l.Query.Function), Value: l.Query.Value}
	if l.Query.HasDefault {
		out.Default = &l.Query.Default
	}
	if _, err := join.NewReader(&l.Query, info.Schema); err != nil {
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
			return wrong(in.Remedy, "%s", in.What)
		}
		return err
	}
	var types [4]expr.Type
	for i, c := range []struct {
		schema *arrow.Schema
		topic  string
		name   string
		to     *string
	}{{info.Schema, info.Name, l.Key, &out.Key}, {s.info.Schema, s.info.Name, l.RowKey, &out.RowKey}, {info.Schema, info.Name, l.Time, &out.Time}, {s.info.Schema, s.info.Name, l.RowTime, &out.RowTime}} {
		f, remedy := findColumn(c.schema, c.name)
		if remedy != "" {
			return wrong(remedy, "topic %s has no column %q", c.topic, c.name)
		}
		*c.to = f.Name
		types[i], _ = expr.TypeOf(f.Type)
		if i >= 2 && types[i] != expr.Timestamp {
			return wrong("name the column with the time", "column %q of topic %s is not a timestamp", f.Name, c.topic)
		}
	}
	if types[0] != types[1] {
		return wrong("produce both as one type", "%s.%s is %s and %s.%s is %s: no label would be found", l.Topic, out.Key, types[0], s.info.Name, out.RowKey, types[1])
	}
	s.rec.Reads.Labels = out
	if s.rec.Reads.End != nil {
		return nil
	}
	note, err := s.diskUsageNote(ctx, newLabelJoiner(s.rec, s.from, topic, s.t.log))
	if err != nil {
		return err
	}
	s.notes = append(s.notes, note)
	return nil
}

// findColumn looks up a column by name, ignoring case if necessary. If there is no such column, it returns a remedy for the
// error message.
func findColumn(schema *arrow.Schema, name string) (f arrow.Field, remedy string) {
	if f, ok := colname.Field(schema, name); ok {
		return f, ""
	}
	names := colname.ListFromSchema(schema)
	if near := tidemill.Nearest(name, names); near != "" {
		return f, "did you mean " + expr.QuoteIdentifier(near) + "?"
	}
	return f, "there are " + strings.Join(names, ", ")
}

// addPredictColumns calls add with the columns of item i, a call of PREDICT. A prediction is followed by its version and, for
// a model with series, by its mark for stale rows. So is a quantile, if it is the model's only kind of item and the first.
// A model without a label adds its further outputs.
func (s *submission) addPredictColumns(ctx context.Context, i int, add func(int, Item, arrow.DataType) error) error {
	it := s.stmt.Items[i]
	m, err := s.checkedModelSpec(ctx, i, it.Model)
	if err != nil {
		return err
	}
	own, t := Item{Name: it.Name, Model: it.Model}, predictionType(m)
	if it.Quantile > 0 {
		own.Output = predict.QuantileOutputName(it.Quantile)
		t, err = predict.OutputType(m, own.Output)
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) {
			return s.stmt.ErrorAtSelectItem(i, in.What, in.Remedy)
		}
	}
	if err := add(i, own, t); err != nil {
		return err
	}

	first := slices.IndexFunc(s.stmt.Items, func(o sql.PipeSelectItem) bool { return o.Model == it.Model })
	if it.Quantile > 0 && (i != first || slices.ContainsFunc(s.stmt.Items, func(o sql.PipeSelectItem) bool { return o.Model == it.Model && o.Quantile == 0 })) {
		return nil
	}
	err = add(i, Item{Name: it.Name + "_version", Model: it.Model, Version: true}, arrow.PrimitiveTypes.Int64)
	if err == nil && task.Horizon.In(m) {
		err = add(i, Item{Name: it.Name + "_stale", Model: it.Model, Output: predict.StaleOutput}, arrow.FixedWidthTypes.Boolean)
	}
	for _, f := range task.Of(m).Outputs {
		if err == nil {
			err = add(i, Item{Name: it.Name + "_" + f.Name, Model: it.Model, Output: f.Name}, f.Type)
		}
	}
	return err
}

// predictionType returns the type of a model's predictions.
func predictionType(m *tidemill.Spec) arrow.DataType {
	if m.Label.Type == tidemill.Multiclass {
		return arrow.FixedSizeListOf(int32(len(m.Label.Classes)), arrow.PrimitiveTypes.Float32)
	}
	if m.Label.Offset != 0 {
		return arrow.PrimitiveTypes.Float64
	}
	return arrow.PrimitiveTypes.Float32
}

// checkedModelSpec returns the spec of a model. It checks that the topic has the columns that the model's features need.
func (s *submission) checkedModelSpec(ctx context.Context, i int, name string) (*tidemill.Spec, error) {
	wrong := func(remedy, what string, args ...any) error {
		return s.stmt.ErrorAtSelectItem(i, fmt.Sprintf(what, args...), remedy)
	}
	if err := snapshot.CheckName("model", name); err != nil {
		return nil, wrong("", "%v", err)
	}
	numbers, err := registry.ListVersions(ctx, s.t.cfg.Bucket, name)
	if err != nil {
		return nil, err
	}
	var m *tidemill.Spec
	if len(numbers) > 0 {
		v, err := snapshot.ReadVersionManifest(ctx, s.t.cfg.Bucket, name, numbers[len(numbers)-1])
		if err != nil {
			return nil, err
		}
		m = &v.Spec
	} else {
		e, err := s.t.cfg.Records.Get(ctx, wire.JobPrefix+name)
		if errors.Is(err, tidemill.ErrNotFound) {
			all, err := snapshot.ListFolders(ctx, s.t.cfg.Bucket, "models/")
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
			err = json.Unmarshal(e.Value, &a)
		}
		if err != nil {
			return nil, err
		}
		m = &a.Spec
		s.notes = append(s.notes, fmt.Sprintf("model %s has no version yet: the pipe waits for one that serves", name))
	}
	// A job that sets train.lanes computes its windows over all partitions, but a pipe computes them per partition.
	own := specWithInputWindowsOnly(m, &s.spec.Stream)
	if plan, err := windowed.Compile(own, s.info.Schema, nil); err == nil && own.Remembers() && m.Train.Lanes > 0 {
		if err := s.checkPartitioning(ctx, plan, func(in *tidemill.InputError) error { return wrong(in.Remedy, "model %s: %s", name, in.What) }); err != nil {
			return nil, err
		}
	}
	for _, column := range requiredColumns(m, s.info.Schema) {
		if !s.info.Schema.HasField(column) {
			return nil, wrong("read a topic that has all the columns that the model was trained on", "model %s needs the column %q, which topic %s does not have", name, column, s.info.Name)
		}
	}
	return m, nil
}

// requiredColumns returns the topic columns from which a job's features are computed.
func requiredColumns(s *tidemill.Spec, topic *arrow.Schema) (names []string) {
	columns := windowed.Columns(s)
	column := func(name string) {
		at := slices.IndexFunc(columns, func(m tidemill.MemorySpec) bool { return m.Name == name })
		if at < 0 {
			names = append(names, name)
			return
		}
		m := &columns[at]
		if m.Expr == "" && windowed.DependsOnLabel(s, m) { // in a topic without labels, earlier labels are missing
			names = append(names, windowed.KeyColumns(s, m.By, topic)...)
		} else {
			names = append(append(names, expr.ReferencedColumns(m.Expr)...), windowed.InputColumns(s, m, topic)...)
		}
		if m.Expr == "" && windowed.NeedsEventTime(s) {
			names = append(names, s.Time.Column)
		}
	}
	for _, f := range feature.WithSeriesFeatures(s) {
		if f.Column != "" {
			column(f.Column)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkCycle rejects a pipe whose output would flow back into its own input, directly or through other pipes.
func (s *submission) checkCycle(ctx context.Context) error {
	if s.rec.Reads.Stream.Kafka != nil {
		return nil
	}
	records, err := s.t.cfg.Records.List(ctx, wire.PipePrefix)
	if err != nil {
		return err
	}
	to := map[string][]string{}
	for _, e := range records {
		if r, err := decodeRecord(e.Value); err == nil && !tidemill.JobOver(r.State) && r.Reads.Stream.Kafka == nil {
			to[r.Reads.Stream.Topic] = append(to[r.Reads.Stream.Topic], r.Fills.Topic)
			if l := r.Reads.Labels; l != nil {
				to[l.Topic] = append(to[l.Topic], r.Fills.Topic)
			}
		}
	}
	labels := ""
	if l := s.rec.Reads.Labels; l != nil {
		labels = l.Topic
	}
	seen := map[string]bool{}
	for next := []string{s.rec.Fills.Topic}; len(next) > 0; next = next[1:] {
		topic := next[0]
		if topic == s.rec.Reads.Stream.Topic || topic == labels {
			what := "the pipe would read the rows that it writes"
			if topic != s.rec.Fills.Topic {
				what = fmt.Sprintf("other pipes bring the rows of topic %s back to %s", s.rec.Fills.Topic, topic)
			}
			return s.stmt.ErrorAt(sql.AtInto, what, "fill another topic")
		}
		if !seen[topic] {
			seen[topic] = true
			next = append(next, to[topic]...)
		}
	}
	return nil
}

// prepareTarget creates the target topic, or checks that the existing one has the pipe's columns.
func (s *submission) prepareTarget(ctx context.Context, schema *arrow.Schema) error {
	f := &s.rec.Fills
	if err := source.CheckName("topic", f.Topic); err != nil {
		return s.stmt.ErrorAt(sql.AtInto, err.Error(), "")
	}
	if err := source.CheckPartitionCount(f.Topic, s.stmt.Partitions); err != nil {
		return s.stmt.ErrorAt(sql.AtPartitions, err.Error(), "")
	}
	if f.Key != "" {
		if _, err := produce.NewPartitioner(schema, 1, f.Key); err != nil {
			in := (*tidemill.InputError)(nil)
			if !errors.As(err, &in) {
				return err
			}
			return s.stmt.ErrorAt(sql.AtKey, in.What, strings.Replace(in.Remedy, "one of the input's columns", "a column of the SELECT list", 1))
		}
	}
	there, err := s.t.cfg.Source.Open(ctx, f.Topic)
	if errors.Is(err, tidemill.ErrNotFound) {
		n := cmp.Or(s.stmt.Partitions, s.info.Partitions)
		if err := ctx.Err(); err != nil {
			return err
		}
		// ignore cancellation, so that it is certain whether undo has a topic to delete
		cctx, stop := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
		there, err = s.t.cfg.Source.Create(cctx, f.Topic, n, schema)
		stop()
		s.made = err == nil
	}
	if err != nil {
		return err
	}
	defer there.Close()
	info, err := there.Info(ctx)
	if err != nil {
		return err
	}
	if diff := describeSchemaDiff(info.Schema, schema); diff != "" {
		return s.stmt.ErrorAt(sql.AtInto, fmt.Sprintf("topic %s has other columns: %s", f.Topic, diff), "fill another topic, or select what this one has")
	}
	if n := s.stmt.Partitions; n != 0 && n != info.Partitions {
		return s.stmt.ErrorAt(sql.AtPartitions, fmt.Sprintf("topic %s has %d partitions, not %d", f.Topic, info.Partitions, n), "leave it out, or fill another topic")
	}
	f.Identity, f.Partitions = info.Identity, info.Partitions
	f.Schema, err = model.EncodeSchema(schema)
	if held := info.Next.Rows() - info.First.Rows(); held > 0 {
		s.notes = append(s.notes, fmt.Sprintf("topic %s has %d rows already; the pipe's rows are appended after them", f.Topic, held))
	}
	return err
}

// describeSchemaDiff describes the differences between a topic's columns and the columns to append. It returns "" if there are
// none.
func describeSchemaDiff(topic, schema *arrow.Schema) string {
	var all []string
	for _, f := range schema.Fields() {
		at := topic.FieldIndices(f.Name)
		switch {
		case len(at) == 0:
			all = append(all, fmt.Sprintf("it lacks %s (%s)", f.Name, rows.TypeName(f.Type)))
		case !arrow.TypeEqual(topic.Field(at[0]).Type, f.Type):
			all = append(all, fmt.Sprintf("%s is %s there and %s here", f.Name, rows.TypeName(topic.Field(at[0]).Type), rows.TypeName(f.Type)))
		}
	}
	for _, f := range topic.Fields() {
		if !schema.HasField(f.Name) {
			all = append(all, fmt.Sprintf("it has %s (%s), which is not selected", f.Name, rows.TypeName(f.Type)))
		}
	}
	return strings.Join(all, "; ")
}

// startAfterPreviousPipe makes a resubmitted pipe start where the previous pipe of its name ended, unless its source or
// target topic differs.
func (s *submission) startAfterPreviousPipe(was *Record) error {
	if was == nil || was.Fills.Identity != s.rec.Fills.Identity || was.Reads.Identity != s.rec.Reads.Identity {
		return nil
	}
	if was.Fills.Key != s.rec.Fills.Key {
		at, by := sql.AtKey, "by "+was.Fills.Key
		if s.rec.Fills.Key == "" {
			at = sql.AtInto
		}
		if was.Fills.Key == "" {
			by = "like its source"
		}
		return s.stmt.ErrorAt(at, fmt.Sprintf("pipe %s has partitioned topic %s %s; with another key, every row would be written again", was.Name, was.Fills.Topic, by), "fill another topic")
	}
	s.continues = true
	s.rec.Written, s.rec.NotNumbers = was.Written, was.NotNumbers
	s.rec.LeftOut, s.rec.Reads.Rules = was.LeftOut, was.Reads.Rules // all windows in one topic use the same edition of the rules
	if begin := s.rec.Cut; !slices.Equal(begin, begin.Max(was.Cut)) {
		s.rec.Cut = begin.Max(was.Cut)
		if note := fmt.Sprintf("it continues where pipe %s ended; give it another name to start from the beginning", was.Name); !slices.Contains(s.notes, note) {
			s.notes = append(s.notes, note)
		}
	}
	return nil
}
