package control

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/compute/kernel"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file tests an imported file before it becomes a version: on a sample of the topic, and against its library's own predictions.

const (
	importRows, importCells = 10_000, 1_000_000 // maximum rows, and maximum rows times columns, of the topic sample
	checkRows, checkBytes   = 400, 1 << 20      // maximum number and bytes of the evenly spaced rows that a client gets to predict
	// checkTolerance is the allowed difference between two probabilities, and the allowed relative difference between two values.
	checkTolerance = 1e-3
)

// pendingImport is a file that is being imported.
type pendingImport struct {
	svc    *Service
	o      *Import
	spec   *tidemill.Spec
	file   *foreign.Model
	sample arrow.RecordBatch // sample of the topic's rows; may be empty
	joins  []expr.Join
	notes  []string

	topic *arrow.Schema
	// job is set if the file reads columns that only this job has. The sample then holds rows of the job's table of features.
	job *tidemill.Spec

	outputs                        []int // index of the file's class or output, for each output of the version
	assumedLogits, assumedPositive bool  // assumptions about the file that must be verified on the sample
}

func (c *pendingImport) addUserNote(format string, args ...any) {
	c.notes = append(c.notes, fmt.Sprintf(format, args...))
}

// newPendingImport matches the inputs of a loaded model file to the columns of the topic or of the job base, and adds the file to s.
// The caller must release the candidate's sample.
func (svc *Service) newPendingImport(ctx context.Context, o *Import, s, base *tidemill.Spec, topic source.Topic, info source.Info) (_ *pendingImport, err error) {
	facts := o.ImportSpec
	if facts.Missing != nil && (math.IsNaN(*facts.Missing) || math.IsInf(*facts.Missing, 0)) {
		return nil, importError(o, "leave --missing out", "the marker for missing values is not a finite number")
	}
	c := &pendingImport{svc: svc, o: o, spec: s, topic: info.Schema}
	s.Import = &facts
	s.Files = map[string]string{o.File: o.Sum}
	c.file = expr.LoadedModelFile(s, o.File)
	if c.sample, err = sampleRowsAcrossTopic(ctx, topic, info, int64(min(importRows, importCells/max(1, info.Schema.NumFields())))); err != nil {
		return nil, err
	}
	err = c.matchInputs()
	if err != nil && len(expr.ColumnsForModelFiles(base)) > 0 {
		err = c.matchInputsToFeatures(base, err)
	} else if err == nil {
		c.noteReplacedColumns(base)
	}
	if err != nil {
		c.sample.Release()
		return nil, locateErrorInFile(err, o.File)
	}
	return c, nil
}

// matchInputs matches the file's inputs to the columns of the sample.
func (c *pendingImport) matchInputs() (err error) {
	s, o := c.spec, c.o
	if s.Import != nil && o.Categorical == nil {
		s.Import.Categorical = nil
		s.Import.Categorical = expr.InferCategoricalColumns(s, c.sample, o.File, o.Columns)
	}
	if c.joins, err = expr.MatchModelInputs(s, c.sample, o.File, o.Columns); err != nil {
		return err
	}
	for i := range c.joins {
		if j := &c.joins[i]; c.file.Numbered && j.Input != j.Column {
			j.Input = ""
		}
	}
	return nil
}

// sampleRowsAcrossTopic returns up to n rows from several places of a topic. The caller releases them.
func sampleRowsAcrossTopic(ctx context.Context, topic source.Topic, info source.Info, n int64) (arrow.RecordBatch, error) {
	empty := array.NewRecordBuilder(memory.DefaultAllocator, info.Schema)
	defer empty.Release()
	parts, fit := []arrow.RecordBatch{empty.NewRecordBatch()}, rows.NewSchemaConverter(info.Schema, nil)
	defer func() { rows.ReleaseAll(parts) }()
	err := source.SampleRows(ctx, topic, info, n, func(_ int, rec arrow.RecordBatch) {
		if rec, err := fit.Fit(rec); err == nil { // skip batches whose schema has changed since info was read
			parts = append(parts, rec)
		}
	})
	if err != nil {
		return nil, err
	}
	return rows.Concat(parts, nil)
}

// rowsToCheck encodes evenly spaced rows of the sample, and for each input some rows in which it is missing.
func (c *pendingImport) rowsToCheck() ([]byte, error) {
	n := int(c.sample.NumRows())
	most := min(n, checkRows, max(1, int(int64(n)*checkBytes/int64(max(1, rows.Size(c.sample))))))
	var chosen []int
	for i := range most {
		chosen = append(chosen, i*n/most)
	}
	for _, j := range c.joins {
		for _, at := range c.sample.Schema().FieldIndices(j.Column) {
			for i, left := 0, max(1, most/len(c.joins)); i < n && left > 0 && len(chosen) < 2*most; i++ {
				if c.sample.Column(at).IsNull(i) {
					chosen, left = append(chosen, i), left-1
				}
			}
		}
	}
	slices.Sort(chosen)
	if n == 0 {
		return predict.EncodeRows(c.sample)
	}
	rec, err := rows.TakeByIndex(c.sample, slices.Compact(chosen), nil)
	if err != nil {
		return nil, err
	}
	defer rec.Release()
	return predict.EncodeRows(rec)
}

// compile adds the file's scores to the spec, and returns the model if it passes the checks. The caller closes it.
func (c *pendingImport) compile(ctx context.Context) (*model.Model, error) {
	s, schema := c.spec, c.sample.Schema()
	scores, err := c.outputExprs()
	if err = cmp.Or(err, c.checkCategoryValues()); err != nil {
		return nil, err
	}
	for k, score := range scores {
		name := scoreColumn
		if len(scores) > 1 {
			name += strconv.Itoa(k)
		}
		for schema.HasField(name) {
			name += "_"
		}
		s.Columns = append(s.Columns, tidemill.MemorySpec{Name: name, Expr: score})
		s.Features = append(s.Features, tidemill.FeatureSpec{Name: name, Column: name, Raw: true})
	}
	m, err := model.CompileFromStore(ctx, c.svc.cfg.Bucket, s, schema, engine.Options{})
	if err != nil {
		return nil, locateErrorInFile(err, c.o.File)
	}
	if err := c.checkPredictionsOnSample(m); err != nil {
		m.Close()
		return nil, err
	}
	if c.job == nil {
		return m, nil
	}
	m.Close()
	c.addColumnsOfJob()
	m, err = model.CompileFromStore(ctx, c.svc.cfg.Bucket, s, c.topic, engine.Options{})
	return m, locateErrorInFile(err, c.o.File)
}

// checkCategoryValues adds a note about values that match none of the model's categories. It returns an error if no value of a
// column matches.
func (c *pendingImport) checkCategoryValues() error {
	if len(c.o.Columns) == 0 && len(c.joins) > 1 && c.joins[0].Input == "" {
		c.addUserNote("the file does not name its inputs, so it gets the topic's numeric columns in order; --columns names others")
	}
	for _, j := range c.joins {
		if j.Unknown > 0 && j.Unknown == j.Values && !c.o.NoCheck {
			return importError(c.o, "train it on the values that the topic has, or add --no-check", "none of %d sampled values of column %q is one of the model's categories, such as %q", j.Values, j.Column, j.Example)
		}
		if j.Unknown > 0 {
			c.addUserNote("%s %% of the sampled values of column %q match no category of the model", numtext.Rounded(100*float64(j.Unknown)/float64(j.Values), 3), j.Column)
		}
	}
	return nil
}

func (c *pendingImport) checkPredictionsOnSample(m *model.Model) error {
	files, err := identityParamsForImport(m)
	if err != nil {
		return err
	}
	loaded, err := predict.Load(files)
	if err != nil {
		return err
	}
	defer loaded.Close()
	if c.o.Check != nil {
		if err := c.checkPredictions(loaded.NewScorer()); err != nil {
			return err
		}
	}
	usable := feature.DropRows(c.sample, m.Plan.Check(c.sample, true))
	defer usable.Release()
	if usable.NumRows() == 0 {
		c.addUserNote("topic %s has no labelled rows, so the model was not tried on any", c.spec.Stream.Topic)
		return nil
	}
	scorer := loaded.NewScorer()
	answers, err := scorer.Predict(nil, usable)
	if err != nil {
		return err
	}
	labels, _, err := scorer.LabelsAndWeights(usable)
	switch {
	case err != nil:
		return err
	case c.spec.Label.Type == tidemill.Regression:
		return c.checkOutputsNotLogScale(answers, labels)
	}
	return c.checkClassifierOnSample(answers, labels)
}

// checkOutputsNotLogScale rejects a regressor whose outputs fit the labels far better when read as logarithms. Exporters drop the
// link function of a Poisson or Tweedie loss.
func (c *pendingImport) checkOutputsNotLogScale(answers, labels []float32) error {
	if c.o.Scale != "" || c.o.NoCheck || c.o.Check != nil || c.spec.Label.Offset != 0 || len(labels) < 100 || slices.Min(labels) < 0 || !c.file.MayLackLink {
		return nil
	}
	var want, plain, exponentiated float64
	for i, y := range labels {
		want, plain, exponentiated = want+float64(y), plain+float64(answers[i]), exponentiated+kernel.Exp(float64(answers[i]))
	}
	n := float64(len(labels))
	if plain < want/2 && math.Abs(exponentiated-want) < want/2 {
		return importError(c.o, "specify their scale: --scale log or --scale value", "its outputs look like logarithms: their mean is %s, and that of column %s is %s", numtext.Short(plain/n), c.spec.Label.Column, numtext.Short(want/n))
	}
	return nil
}

// checkClassifierOnSample verifies the assumptions about a classifier on the sample, and warns if its ranking is inverted.
func (c *pendingImport) checkClassifierOnSample(answers, labels []float32) error {
	sheet, width, others := evalmetrics.New(c.spec.Label), len(answers)/len(labels), 0
	for i, y := range labels {
		if err := sheet.Add(float64(y), 1, answers[i*width:][:width]); err != nil {
			return err
		}
		if y != 0 {
			others++
		}
	}
	auc, margin := 0.5, 0.0
	if known := sheet.Result().AUC; known != nil {
		// The margin is three standard errors of the AUC of a random model.
		auc, margin = *known, 3*math.Sqrt(float64(len(labels)+1)/float64(12*max(1, others)*max(1, len(labels)-others)))
	}
	const ofOne = 0.7311 // the probability whose log-odds are 1
	switch {
	case c.o.NoCheck:
	case c.assumedLogits && c.file.Outputs == 1 && len(labels) >= 100 && slices.Min(answers) >= 0.5 && slices.Max(answers) <= ofOne:
		return importError(c.o, scaleRemedy, "all of its outputs lie between 0 and 1, and the file does not specify their scale")
	case c.assumedPositive && auc < 0.5:
		return importError(c.o, "say which class is the positive label: --positive 0 or --positive 1",
			"the file does not name its classes, and it may be inverted: with class 1 as %s, its AUC on the topic is %.2f", evalmetrics.Positive(c.spec.Label), auc)
	}
	if auc < 0.5-margin {
		c.addUserNote("the model may be inverted: its AUC on %d rows of the topic is %.2f. Check --positive or --classes", len(labels), auc)
	}
	return nil
}

// expectedColumns returns the columns of check that hold the library's predictions, one for each output of the version.
func (c *pendingImport) expectedColumns(check arrow.RecordBatch) ([]arrow.Array, error) {
	var extra, named []arrow.Array
	for i, f := range check.Schema().Fields() {
		if c.sample.Schema().HasField(f.Name) || !feature.IsSummable(f.Type) {
			continue
		}
		extra = append(extra, check.Column(i))
		if name := strings.ToLower(f.Name); strings.HasPrefix(name, "pred") || strings.HasPrefix(name, "expected") {
			named = append(named, check.Column(i))
		}
	}
	if len(named) > 0 {
		extra = named
	}
	if len(extra) == 1 && len(c.outputs) == 1 {
		return extra, nil
	}
	if len(extra) != max(2, c.file.Outputs) || c.spec.Label.Type == tidemill.Regression && c.file.Outputs == 1 {
		return nil, importError(c.o, "add a column named prediction, or prediction_0, prediction_1 … for the classes in the file's order", "the rows to check have %d columns of predictions", len(extra))
	}
	var out []arrow.Array
	for _, k := range c.outputs {
		out = append(out, extra[k])
	}
	return out, nil
}

// checkPredictions rejects the file unless the version's predictions equal those in Import.Check.
func (c *pendingImport) checkPredictions(scorer *predict.Scorer) error {
	check, err := predict.DecodeRows(c.o.Check)
	if err != nil || check == nil {
		return importError(c.o, "send them as an Arrow IPC stream", "the rows to check cannot be read: %v", err)
	}
	defer check.Release()
	n, label := int(check.NumRows()), &c.spec.Label
	if n == 0 {
		return importError(c.o, "give a few hundred rows", "there are no rows to check")
	}
	columns, err := c.expectedColumns(check)
	if err != nil {
		return err
	}
	answers, err := scorer.Predict(nil, check)
	if err != nil {
		return locateErrorInFile(err, "the rows to check")
	}
	differs, first := map[int]bool{}, ""
	for k, column := range columns {
		want := make([]float64, n)
		if err := new(feature.Reader).Numbers(want, column); err != nil {
			return err
		}
		feature.FillNulls(want, column, math.NaN())
		spread := 1.0
		sorted := slices.Sorted(slices.Values(want))
		if label.Type == tidemill.Regression {
			spread = sorted[n*3/4] - sorted[n/4]
		}
		for i, y := range want {
			got := float64(answers[i*len(columns)+k]) + label.Offset
			if allowed := checkTolerance*max(spread, math.Abs(y-label.Offset)) + 1e-6*math.Abs(y); !(math.Abs(got-y) <= allowed) || math.IsInf(y, 0) {
				differs[i] = true
				if first == "" {
					first = fmt.Sprintf("row %d (%s) gets %s instead of %s", i+1, c.describeInputs(check, i), numtext.Rounded(got, 6), numtext.Rounded(y, 6))
				}
			}
		}
	}
	if len(differs) > 0 {
		return importError(c.o, "check --columns, --positive, --scale and --missing; if the export has lost a part of the model, use another kind of model",
			"its predictions differ from the library's on %d of %d rows: %s", len(differs), n, first)
	}
	c.assumedLogits = false
	c.addUserNote("its predictions equal the library's on %d rows", n)
	return nil
}

// describeInputs formats the first few inputs of a row, for an error message.
func (c *pendingImport) describeInputs(rec arrow.RecordBatch, row int) string {
	var values []string
	for _, j := range c.joins[:min(len(c.joins), 8)] {
		for _, at := range rec.Schema().FieldIndices(j.Column) {
			values = append(values, fmt.Sprintf("%s %.40s", j.Column, rows.AppendJSONValue(nil, rec.Column(at), row)))
		}
	}
	return strings.Join(values, ", ")
}
