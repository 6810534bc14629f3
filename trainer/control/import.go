package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Import is a request to turn another library's model file into a version.
type Import struct {
	Model string
	File  string // name of the model file
	Sum   string // SHA-256 of the previously uploaded file
	// Columns lists the topic columns that the model reads, in order. It is needed if the file does not name its
	// inputs.
	Columns []string
	// Positive names the file's class that corresponds to the positive label. If it is "", the class is matched by
	// name.
	Positive string
	// Topic and Label define a new model. They are "" if the model already has versions; the file then predicts the
	// same label as those.
	Topic, Label string
	// UnseenFrom is an event time; the file was not trained on any row from that time on. If it is "", only future rows
	// count as unseen.
	UnseenFrom string
	By         string

	// Classes names the file's classes in its own order, if the file does not.
	Classes []string
	// Scale gives the meaning of a file's outputs if they are plain numbers: ScaleProbability or ScaleLogOdds for
	// classes, ScaleValue or ScaleLog for a regression. It may be "" if the file specifies its scale.
	Scale string
	tidemill.ImportSpec
	// Check is an Arrow IPC stream of rows with the library's own predictions, in columns that the topic lacks: one column with the
	// expected answer, or one for each class in the file's order. The import is refused if its answers differ.
	Check []byte
	// NoCheck accepts the file even if it fails the plausibility checks on a sample of the topic.
	NoCheck bool
}

// Values of Import.Scale.
const (
	ScaleProbability = "probability"
	ScaleLogOdds     = "log-odds"
	ScaleValue       = "value"
	ScaleLog         = "log" // the logarithm of the value, as with a Poisson or Tweedie loss
)

// Imported is the result of an Import.
type Imported struct {
	Model   string `json:"model"`
	Version int64  `json:"version"`
	// Joins maps the topic's columns to the model's inputs.
	Joins []expr.Join `json:"joins"`
	// Answers are the version's predictions for three of the topic's first rows, one number per row and class. It is
	// empty if the topic has no rows.
	Answers []float32 `json:"answers"`
	// Against is the serving version that the imported version is compared with, or 0 if no version serves.
	Against int64    `json:"against,omitempty"`
	Notes   []string `json:"notes,omitempty"`
	// NoLabel is true for a model without a label, which is compared with nothing.
	NoLabel bool `json:"no_label,omitempty"`
}

// scoreColumn is the name of the computed column that holds the imported file's output.
const scoreColumn = "score"

// Import creates a version from a model file. The judge then compares it with the serving version.
func (svc *Service) Import(ctx context.Context, o *Import) (Imported, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return Imported{}, err
	}
	out := Imported{Model: o.Model}
	if err := snapshot.CheckName("model", o.Model); err != nil {
		return out, err
	}
	svc.submits.Lock()
	defer svc.submits.Unlock()
	if err := ctx.Err(); err != nil { // the caller gave up while it waited for the lock
		return out, err
	}
	if out, handled, err := svc.importExported(ctx, o); handled {
		return out, err
	}
	base, notes, err := svc.resolveImportBase(ctx, o)
	if err != nil {
		return out, err
	}
	s := newImportSpecForSameLabel(o.Model, base)
	out.Notes = notes
	data, err := svc.loadUploadedModelFile(ctx, o.Sum, tidemill.Place{File: o.File})
	if err != nil {
		return out, err
	}
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &s.Stream)
	if err != nil {
		return out, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return out, err
	}
	if err := svc.setImportLookups(ctx, s, info.Schema); err != nil {
		return out, err
	}
	c, err := svc.newPendingImport(ctx, o, s, base, topic, info)
	if err != nil {
		return out, err
	}
	defer c.sample.Release()
	m, err := c.compile(ctx)
	if err != nil {
		return out, err
	}
	defer m.Close()
	if o.Check == nil && !o.NoCheck {
		c.addUserNote("the predictions were not compared with the library's own; --check FILE does that")
	}
	out.Joins, out.Notes = c.joins, append(out.Notes, c.notes...)
	cut, note, err := importEvaluationStart(ctx, o.UnseenFrom, *s, topic, info)
	if err != nil {
		return out, err
	}
	if note != "" {
		out.Notes = append(out.Notes, note)
	}
	v, err := svc.importVersion(ctx, o, m, cut, info)
	if err != nil {
		return out, err
	}
	err = svc.storeImportedVersion(ctx, o, v, &out, func(ctx context.Context) error {
		_, err := snapshot.WriteGraph(ctx, svc.cfg.Bucket, data)
		return err
	})
	if err != nil {
		return out, err
	}
	out.Answers = v.Probes.Expected[:min(3*len(s.Features), len(v.Probes.Expected))]
	for i := range out.Answers {
		out.Answers[i] += float32(s.Label.Offset)
	}
	return out, nil
}

// storeImportedVersion stores the version v and notifies the judge. It calls the callback store to write the graph and model
// files of v again, because they may have been garbage-collected while no version referred to them.
func (svc *Service) storeImportedVersion(ctx context.Context, o *Import, v *snapshot.VersionFiles, out *Imported, store func(context.Context) error) error {
	rec, err := registry.Serving(ctx, svc.cfg.Bucket, o.Model)
	if err != nil {
		return err
	}
	out.NoLabel = !task.Gate.In(&v.Spec)
	if rec != nil && rec.Constant == nil && !out.NoLabel {
		out.Against = rec.Version
	}
	if note := lostQuantilesNote(o.Model, &v.Spec, svc.servingSpec(ctx, o.Model)); note != "" {
		out.Notes = append(out.Notes, note)
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, stop := contextIgnoringCancel(ctx) // finish even if the command is cancelled, so that the version gets its file and the judge is notified
	defer stop()
	if err := svc.holdTables(ctx, o.Model, &v.Spec); err != nil {
		return err
	}
	if err := registry.AddVersion(ctx, svc.cfg.Bucket, v); err != nil {
		return err
	}
	if err := store(ctx); err != nil {
		return err
	}
	out.Version = v.Version.Number
	if _, err := jobrecord.Read(ctx, svc.cfg.Records, o.Model); err == nil {
		svc.logEvent(ctx, o.Model, "imported", fmt.Sprintf("version %d, from %s, by %s", out.Version, o.File, o.By))
	}
	if svc.cfg.Judge != nil {
		svc.cfg.Judge.Offered(o.Model)
	}
	return nil
}

// ImportPreview holds the columns and rows from which a client builds Import.Check.
type ImportPreview struct {
	Topic string      `json:"topic"`
	Joins []expr.Join `json:"joins"`
	// Rows is an Arrow IPC stream with the topic's schema.
	Rows []byte `json:"rows,omitempty"`
}

// PreviewImport matches the inputs of an import to the topic's columns, and changes nothing. If rowsOf names the
// model's topic, the result includes a few hundred of its rows, some with missing values. The caller must be allowed to
// read that topic.
func (svc *Service) PreviewImport(ctx context.Context, o *Import, rowsOf string) (out ImportPreview, err error) {
	if err := snapshot.CheckName("model", o.Model); err != nil {
		return out, err
	}
	if data, _ := snapshot.ReadGraphFile(ctx, svc.cfg.Bucket, o.Sum); modelkind.Of(data) == modelkind.Exported { // loadUploadedModelFile reports a read error
		return out, errOptionsNeedForeignModel(o)
	}
	base, _, err := svc.resolveImportBase(ctx, o)
	if err != nil {
		return out, err
	}
	s := newImportSpecForSameLabel(o.Model, base)
	if _, err := svc.loadUploadedModelFile(ctx, o.Sum, tidemill.Place{File: o.File}); err != nil {
		return out, err
	}
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &s.Stream)
	if err != nil {
		return out, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return out, err
	}
	c, err := svc.newPendingImport(ctx, o, s, base, topic, info)
	if err != nil {
		return out, err
	}
	defer c.sample.Release()
	out.Topic, out.Joins = s.Stream.Topic, c.joins
	if rowsOf != s.Stream.Topic {
		c.sample = c.sample.NewSlice(0, 0)
		defer c.sample.Release()
	}
	out.Rows, err = c.rowsToCheck()
	return out, err
}

// resolveImportBase returns the spec whose label an imported version predicts: that of the model's other versions, or one with
// o.Label for a new model.
func (svc *Service) resolveImportBase(ctx context.Context, o *Import) (*tidemill.Spec, []string, error) {
	was, err := svc.newestTrainedSpec(ctx, o.Model)
	switch {
	case err != nil:
		return nil, nil, err
	case o.Topic == "" && o.Label == "" && was == nil:
		return nil, nil, tidemill.Invalid("model %q has no version yet", "name the topic and the label's column for a new one: --topic TOPIC --label COLUMN", o.Model)
	case was != nil && !task.Imports.In(was):
		return nil, nil, task.Imports.Check(was, "model "+o.Model)
	case o.Topic == "" && o.Label == "":
		return was, nil, nil
	case was != nil:
		return nil, nil, tidemill.Invalid("model %q has versions, which predict column %s of topic %s", "leave --topic and --label out, or choose another name", o.Model, was.Label.Column, was.Stream.Topic)
	}
	return svc.inferImportLabel(ctx, o)
}

// newImportSpecForSameLabel returns the spec of an imported version that predicts the label of base. Its only columns are those that
// base computes for its label, time or weight.
func newImportSpecForSameLabel(name string, base *tidemill.Spec) *tidemill.Spec {
	rate := tidemill.OptimizerChoice{Kind: tidemill.SGD, LR: 0.01} // placeholder: an imported model is never trained
	s := &tidemill.Spec{
		Model: name, Stream: base.Stream, Label: base.Label, Gate: base.Gate, Serve: base.Serve, Time: base.Time, Weight: base.Weight, Shards: max(1, base.Shards),
		Optimizer: tidemill.OptimizerSpec{Sparse: rate, Dense: rate},
	}
	for _, c := range base.Columns {
		if c.Expr != "" && (c.Name == s.Label.Column || c.Name == s.Time.Column || c.Name == s.Weight) {
			s.Columns = append(s.Columns, c)
		}
	}
	s.Train.Batch = max(1, base.Train.Batch)
	s.Label.MaxClasses = 0 // an imported model does not learn
	switch s.Label.Type {
	case tidemill.Regression:
		s.Architecture.Kind = tidemill.Linear
	case tidemill.Multiclass:
		s.Architecture.Kind = tidemill.Softmax
	default:
		s.Architecture.Kind = tidemill.Logistic
	}
	return s
}

// newestTrainedSpec returns the spec of the newest version that the model's own job trained, or else the spec of its newest
// other version. It returns nil if the model has no version.
func (svc *Service) newestTrainedSpec(ctx context.Context, name string) (*tidemill.Spec, error) {
	numbers, err := registry.ListVersions(ctx, svc.cfg.Bucket, name)
	if err != nil {
		return nil, err
	}
	var imported *tidemill.Spec
	for _, n := range slices.Backward(numbers) {
		m, err := snapshot.ReadVersionManifest(ctx, svc.cfg.Bucket, name, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound), errors.Is(err, tidemill.ErrCorrupt):
		case err != nil:
			return nil, err
		case !m.Version.Outside():
			return &m.Spec, nil
		case imported == nil:
			imported = &m.Spec
		}
	}
	return imported, nil
}

// inferImportLabel infers the label type and classes of a new model from its topic.
func (svc *Service) inferImportLabel(ctx context.Context, o *Import) (*tidemill.Spec, []string, error) {
	if o.Topic == "" || o.Label == "" {
		return nil, nil, tidemill.Invalid("a new model needs a topic and the column that it predicts", "give --topic and --label")
	}
	if err := svc.checkNameFree(ctx, o.Model); err != nil {
		return nil, nil, err
	}
	return svc.inferLabelFromTopic(ctx, o, nil)
}

// inferLabelFromTopic infers the label from its values in topic. If topic is nil, it opens o.Topic.
func (svc *Service) inferLabelFromTopic(ctx context.Context, o *Import, topic source.Topic) (*tidemill.Spec, []string, error) {
	given := tidemill.Spec{Model: o.Model, Stream: tidemill.StreamSpec{Topic: o.Topic}, Label: tidemill.LabelSpec{Column: o.Label}}
	doc, err := spec.Parse(spec.Write(&given), o.File)
	if err != nil {
		return nil, nil, err
	}
	opened, err := svc.open(ctx, doc, &submitOptions{}, topic)
	if err != nil {
		return nil, nil, err
	}
	j := &inferredJob{openedJob: *opened}
	if topic == nil {
		defer j.topic.Close()
	}
	if !feature.SchemaWithComputedColumns(doc.Spec, j.info.Schema).HasField(o.Label) {
		return nil, nil, tidemill.Invalid("topic %s has no column %q", "it has "+strings.Join(columnNames(j.info.Schema), ", "), o.Topic, o.Label)
	}
	err = j.inferLabelFromSample(ctx)
	return j.doc.Spec, j.notes, err
}

func columnNames(schema *arrow.Schema) []string {
	var all []string
	for _, f := range schema.Fields() {
		all = append(all, f.Name)
	}
	return all
}

// identityParamsForImport returns the parameters of an imported version. They form an identity linear model: each output has one
// score column, with weight 1.
func identityParamsForImport(m *model.Model) (*snapshot.VersionFiles, error) {
	s := m.Spec
	schema, err := model.EncodeSchema(m.Schema)
	if err != nil {
		return nil, err
	}
	v := &snapshot.VersionFiles{Spec: *s, SchemaIPC: schema}
	if m.Learns() {
		if v.Transforms, err = m.NewLearned().AppendBinary(nil); err != nil {
			return nil, err
		}
	}
	for _, t := range m.Layout.Tables[:len(m.Engine.Tables())] { // the other tables hold the pages of windows
		v.Tables = append(v.Tables, snapshot.Frozen{TableSpec: t.TableSpec})
	}
	for _, t := range m.Layout.Tensors {
		values := make([]float32, t.Len())
		if t.Name != engine.BiasTensor {
			for k := range s.Features {
				values[k*len(s.Features)+k] = 1
			}
		}
		v.Tensors = append(v.Tensors, snapshot.FrozenTensor{TensorSpec: t.TensorSpec, Values: values})
	}
	return v, nil
}

// importVersion builds the imported version. It includes the offsets from which the version is evaluated, and sample
// rows with their predictions (probe rows), by which the judge verifies it.
func (svc *Service) importVersion(ctx context.Context, o *Import, m *model.Model, cut tidemill.Cut, info source.Info) (*snapshot.VersionFiles, error) {
	s := m.Spec
	v, err := identityParamsForImport(m)
	if err != nil {
		return nil, err
	}
	v.Version = tidemill.Version{
		Model: o.Model, Lineage: tidemill.ImportLineage, Cut: cut, Ready: cut, SpecHash: s.Hash(), Created: time.Now().UTC(), Profile: m.Engine.Profile(),
		Digest: snapshot.DigestOfParts(nil).String(),
	}
	if v.Probes.Rows, err = predict.SampleProbeRows(ctx, svc.cfg.Source, m, info.First, info.Next); err != nil || v.Probes.Rows == nil {
		return v, err
	}
	loaded, err := predict.Load(v)
	if err != nil {
		return nil, err
	}
	defer loaded.Close()
	rows, err := predict.DecodeRows(v.Probes.Rows)
	if err != nil {
		return nil, err
	}
	defer rows.Release()
	v.Probes.Expected, err = loaded.PredictProbes(rows)
	return v, err
}

// locateErrorInFile sets the location of an input or expression error to the given file. It returns other errors unchanged.
func locateErrorInFile(err error, file string) error {
	if e := (*expr.Error)(nil); errors.As(err, &e) {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: e.What, Remedy: e.Remedy}
	}
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: in.What, Remedy: in.Remedy}
	}
	return err
}
