package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/exported"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/spec"
)

// Import is a file of another library's model that is to become a version.
type Import struct {
	Model string
	File  string // its name
	Sum   string // SHA-256 of the file, which was sent before
	// Columns are those of the topic that it reads, in order, where the file does not name them.
	Columns []string
	// Positive is the file's class that the label's positive one is; "": the file says so by the same name.
	Positive string
	// Topic and Label begin a new model; "": it has versions, and the file predicts what they do.
	Topic, Label string
	// UnseenFrom is an event time from which on no row was used to train the file; "": only future rows are unseen.
	UnseenFrom string
	By         string

	// Classes names the file's classes in its own order, if the file does not.
	Classes []string
	// Scale says how to read a file that predicts plain numbers: ScaleProbability or ScaleLogOdds for classes, ScaleValue or ScaleLog for a
	// regression. It may be "" if the file tells.
	Scale string
	tidemill.ImportSpec
	// Check is an Arrow IPC stream of rows with the library's own predictions, in columns that the topic lacks: one column with the
	// expected answer, or one for each class in the file's order. The import is refused if its answers differ.
	Check []byte
	// NoCheck accepts a file although a sample of the topic speaks against it.
	NoCheck bool
}

// Values of Import.Scale.
const (
	ScaleProbability = "probability"
	ScaleLogOdds     = "log-odds"
	ScaleValue       = "value"
	ScaleLog         = "log" // the logarithm of the value, as with a Poisson or Tweedie loss
)

// Imported says what became of an Import.
type Imported struct {
	Model   string `json:"model"`
	Version int64  `json:"version"`
	// Joins says which column goes into which input.
	Joins []expr.Join `json:"joins"`
	// Answers are the version's predictions for three of the topic's first rows, a number for each row and class; none where the topic has none.
	Answers []float32 `json:"answers"`
	// Against is the version that it is compared with; 0: none serves.
	Against int64    `json:"against,omitempty"`
	Notes   []string `json:"notes,omitempty"`
}

// scoreColumn is the column of an imported version that says what its file does.
const scoreColumn = "score"

// Import makes a version of a file, for the judge to compare with what serves.
func (svc *Service) Import(ctx context.Context, o *Import) (Imported, error) {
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
	s, notes, err := svc.importSpec(ctx, o)
	if err != nil {
		return out, err
	}
	out.Notes = notes
	data, err := svc.modelFile(ctx, o.Sum, tidemill.Place{File: o.File})
	if err != nil {
		return out, err
	}
	topic, err := source.OpenSpec(ctx, svc.cfg.Source, &s.Stream)
	if err != nil {
		return out, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return out, err
	}
	c, err := svc.newCandidate(ctx, o, s, topic, info)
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
		c.note("the predictions were not compared with the library's own; --check FILE does that")
	}
	out.Joins, out.Notes = c.joins, append(out.Notes, c.notes...)
	cut, note, err := unseenCut(ctx, o.UnseenFrom, *s, topic, info)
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
	err = svc.addImported(ctx, o, v, &out, func(ctx context.Context) error {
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

// addImported stores v and tells the judge. store writes the graph and model files of v again, because they may have been collected while
// no version referred to them.
func (svc *Service) addImported(ctx context.Context, o *Import, v *snapshot.VersionFiles, out *Imported, store func(context.Context) error) error {
	rec, err := registry.Serving(ctx, svc.cfg.Bucket, o.Model)
	if err != nil {
		return err
	}
	if rec != nil && rec.Constant == nil {
		out.Against = rec.Version
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	ctx, stop := completing(ctx) // a version is never left without its file or its judge
	defer stop()
	if err := registry.AddVersion(ctx, svc.cfg.Bucket, v); err != nil {
		return err
	}
	if err := store(ctx); err != nil {
		return err
	}
	out.Version = v.Version.Number
	if _, err := jobrecord.Read(ctx, svc.cfg.Records, o.Model); err == nil {
		svc.happened(ctx, o.Model, "imported", fmt.Sprintf("version %d, from %s, by %s", out.Version, o.File, o.By))
	}
	if svc.cfg.Judge != nil {
		svc.cfg.Judge.Offered(o.Model)
	}
	return nil
}

// ImportPreview has the columns and rows from which a client makes Import.Check.
type ImportPreview struct {
	Topic string      `json:"topic"`
	Joins []expr.Join `json:"joins"`
	// Rows is an Arrow IPC stream with the topic's schema.
	Rows []byte `json:"rows,omitempty"`
}

// PreviewImport matches the inputs of an import and changes nothing. If rowsOf names the model's topic, the result has some hundred of its
// rows, including rows with missing values. The caller has to be allowed to read that topic.
func (svc *Service) PreviewImport(ctx context.Context, o *Import, rowsOf string) (out ImportPreview, err error) {
	if err := snapshot.CheckName("model", o.Model); err != nil {
		return out, err
	}
	if data, _ := snapshot.ReadGraph(ctx, svc.cfg.Bucket, o.Sum); exported.Known(data) { // modelFile reports a read error
		return out, errExportedFacts(o)
	}
	s, _, err := svc.importSpec(ctx, o)
	if err != nil {
		return out, err
	}
	if _, err := svc.modelFile(ctx, o.Sum, tidemill.Place{File: o.File}); err != nil {
		return out, err
	}
	topic, err := source.OpenSpec(ctx, svc.cfg.Source, &s.Stream)
	if err != nil {
		return out, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return out, err
	}
	c, err := svc.newCandidate(ctx, o, s, topic, info)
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

// importSpec returns the spec of an imported version without its columns: it predicts what the model's other versions do, or a label of a topic.
func (svc *Service) importSpec(ctx context.Context, o *Import) (*tidemill.Spec, []string, error) {
	var base *tidemill.Spec
	var notes []string
	was, err := svc.newestTrained(ctx, o.Model)
	switch {
	case err != nil:
		return nil, nil, err
	case o.Topic == "" && o.Label == "" && was == nil:
		return nil, nil, tidemill.Invalid("model %q has no version yet", "name the topic and the label's column for a new one: --topic TOPIC --label COLUMN", o.Model)
	case o.Topic == "" && o.Label == "":
		base = was
	case was != nil:
		return nil, nil, tidemill.Invalid("model %q has versions, which predict column %s of topic %s", "leave --topic and --label out, or choose another name", o.Model, was.Label.Column, was.Stream.Topic)
	default:
		if base, notes, err = svc.importLabel(ctx, o); err != nil {
			return nil, nil, err
		}
	}
	return importedSpec(o.Model, base), notes, nil
}

// importedSpec returns the spec of an imported version, without its columns, that predicts the label of base.
func importedSpec(name string, base *tidemill.Spec) *tidemill.Spec {
	rate := tidemill.OptimizerChoice{Kind: tidemill.SGD, LR: 0.01} // nothing is learned
	s := &tidemill.Spec{
		Model: name, Stream: base.Stream, Label: base.Label, Gate: base.Gate, Serve: base.Serve, Time: base.Time, Weight: base.Weight, Shards: max(1, base.Shards),
		Optimizer: tidemill.OptimizerSpec{Sparse: rate, Dense: rate},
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

// newestTrained returns the spec of the model's newest version, of one that its own job made if there is any; nil: there is none.
func (svc *Service) newestTrained(ctx context.Context, name string) (*tidemill.Spec, error) {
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

// importLabel finds out what the label of a new model is.
func (svc *Service) importLabel(ctx context.Context, o *Import) (*tidemill.Spec, []string, error) {
	if o.Topic == "" || o.Label == "" {
		return nil, nil, tidemill.Invalid("a new model needs a topic and the column that it predicts", "give --topic and --label")
	}
	if err := svc.free(ctx, o.Model); err != nil {
		return nil, nil, err
	}
	return svc.labelIn(ctx, o, nil)
}

// labelIn reads the values of the label in a topic, or in the topic that o names if that is nil.
func (svc *Service) labelIn(ctx context.Context, o *Import, topic source.Topic) (*tidemill.Spec, []string, error) {
	given := tidemill.Spec{Model: o.Model, Stream: tidemill.StreamSpec{Topic: o.Topic}, Label: tidemill.LabelSpec{Column: o.Label}}
	doc, err := spec.Parse(spec.Write(&given), o.File)
	if err != nil {
		return nil, nil, err
	}
	j := &newJob{svc: svc, doc: doc, topic: topic}
	if err := j.openTopic(ctx); err != nil {
		return nil, nil, err
	}
	if topic == nil {
		defer j.topic.Close()
	}
	if !feature.Extend(doc.Spec, j.info.Schema).HasField(o.Label) {
		return nil, nil, tidemill.Invalid("topic %s has no column %q", "it has "+strings.Join(names(j.info.Schema), ", "), o.Topic, o.Label)
	}
	err = j.readLabel(ctx)
	return j.doc.Spec, j.out.Notes, err
}

func names(schema *arrow.Schema) []string {
	var all []string
	for _, f := range schema.Fields() {
		all = append(all, f.Name)
	}
	return all
}

// importedFiles returns the parameters of an imported version: a linear model with a column for each output, whose weight there is 1.
func importedFiles(m *model.Model) (*snapshot.VersionFiles, error) {
	s := m.Spec
	schema, err := model.EncodeSchema(m.Schema)
	if err != nil {
		return nil, err
	}
	v := &snapshot.VersionFiles{Spec: *s, SchemaIPC: schema}
	for _, t := range m.Layout.Tables {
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

// importVersion makes the version, with its cut and its probe rows.
func (svc *Service) importVersion(ctx context.Context, o *Import, m *model.Model, cut tidemill.Cut, info source.Info) (*snapshot.VersionFiles, error) {
	s := m.Spec
	v, err := importedFiles(m)
	if err != nil {
		return nil, err
	}
	v.Version = tidemill.Version{
		Model: o.Model, Lineage: tidemill.ImportLineage, Cut: cut, Ready: cut, SpecHash: s.Hash(), Created: time.Now().UTC(), Profile: m.Engine.Profile(),
		Digest: snapshot.SumParts(nil).String(),
	}
	if v.Probes.Rows, err = predict.FirstRows(ctx, svc.cfg.Source, m, info.First, info.Next); err != nil || v.Probes.Rows == nil {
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
	v.Probes.Expected, err = loaded.NewScorer().Predict(nil, rows)
	return v, err
}

// readable names the file in an error that has no better place.
func readable(err error, file string) error {
	if e := (*expr.Error)(nil); errors.As(err, &e) {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: e.What, Remedy: e.Remedy}
	}
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return &tidemill.InputError{Place: tidemill.Place{File: file}, What: in.What, Remedy: in.Remedy}
	}
	return err
}
