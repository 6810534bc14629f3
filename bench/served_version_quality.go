package bench

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/demo"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/cli/tableload"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/fileblob"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// versionServingPeriod records the row at which a version began to serve (from), and the number of rows that it was trained on
// (cut).
type versionServingPeriod struct {
	version   int64
	cut, from int64
}

// servedPredictionQuality summarizes the predictions that clients would have received for each row when it arrived.
type servedPredictionQuality struct {
	loss   float64 // mean loss of the serving version, or of the whole table's constant baseline while none serves
	newest float64 // mean loss if every version had served right after its last training row
	// p50 and p90 are percentiles of the lag, in rows, from a row until a version trained on it serves. They are nil if
	// too many rows never reached a serving version.
	p50, p90 *int64
}

// trainKeepingVersions runs the job of `tidemill learn` again under another name, and returns that name. The first run has
// deleted the files of its early versions if they were large. This one keeps up to 1 GiB of them. It stands for a
// stream, so it asks for a version after each tenth of the rows, which a long backlog does not get by default.
func (l *learnProcess) trainKeepingVersions(ctx context.Context, job []byte, rows int64) (model string, err error) {
	doc, err := spec.Parse(job, "the job")
	if err != nil {
		return "", err
	}
	s := doc.Spec
	s.Model = "kept-" + s.Model
	s.Train.Snapshot.Keep = tidemill.KeepVersions
	s.Train.Snapshot.Rows = (rows + 9) / 10
	name := filepath.Join(l.dir, "job.yaml")
	if err := os.WriteFile(name, spec.WriteYAMLWithZeroLabelDelay(s), 0o644); err != nil {
		return "", err
	}
	for _, args := range [][]string{{"submit", name}, {"job", s.Model, "wait"}} {
		out, err := exec.CommandContext(ctx, l.binary, append(args, "--data-dir", l.dir)...).CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("tidemill %s: %w: %s", args[0], err, out)
		}
	}
	return s.Model, nil
}

// scoreServedVersions scores the versions of a model. A published version is taken to serve from the end of the rows on
// which it was judged.
func (l *learnProcess) scoreServedVersions(ctx context.Context, model string, table *tableload.Table, label *tidemill.LabelSpec) (*servedPredictionQuality, error) {
	published, all, err := versionServingPeriods(ctx, l.binary, l.dir, model)
	if err != nil {
		return nil, err
	}
	s, end, err := l.newVersionLossEvaluator(model, table, label)
	if err != nil {
		return nil, err
	}
	defer end()
	if len(published) > 0 {
		s.newest = published[len(published)-1].version
	}
	if len(all) > 0 {
		if err := s.loadWindowPlan(ctx, all[len(all)-1].version); err != nil {
			return nil, err
		}
	}
	out := &servedPredictionQuality{}
	if out.loss, err = s.meanLoss(ctx, table, published); err != nil {
		return nil, err
	}
	if out.newest, err = s.meanLoss(ctx, table, all); err != nil {
		return nil, err
	}
	var behind demo.RowLagTracker
	for _, r := range published {
		behind.RecordProgress(r.cut, min(r.from, table.Rows()))
	}
	out.p50, out.p90 = behind.Quantile(0.5, table.Rows()), behind.Quantile(0.9, table.Rows())
	return out, nil
}

// newVersionLossEvaluator returns an evaluator that queries this process about the rows of a table, and a function that closes the
// evaluator.
func (l *learnProcess) newVersionLossEvaluator(model string, table *tableload.Table, label *tidemill.LabelSpec) (*versionLossEvaluator, func(), error) {
	if (label.Type == tidemill.Regression) != (len(l.summary.Classes) == 0) {
		return nil, nil, fmt.Errorf("the whole table's task is %s, but learn chose another", label.Type)
	}
	info, err := node.ReadInfoFile(l.dir)
	if err != nil {
		return nil, nil, err
	}
	conn, err := rpc.Dial(info.GRPC, rpc.ClientConfig{Protocols: node.SupportedProtocolVersions()})
	if err != nil {
		return nil, nil, err
	}
	store, err := fileblob.Open(filepath.Join(l.dir, "store"), fileblob.Options{ReadOnly: true})
	if err != nil {
		conn.Close()
		return nil, nil, err
	}
	s := &versionLossEvaluator{client: oipclient.New(conn), store: store, model: model, label: label, classes: l.summary.Classes, constant: table.BaselinePrediction(label), former: map[int64]*predict.Scorer{}}
	return s, func() { store.Close(); conn.Close() }, nil
}

// meanLoss returns the mean loss over a table's rows. Each row is predicted by the version whose serving period contains
// it.
func (s *versionLossEvaluator) meanLoss(ctx context.Context, table *tableload.Table, periods []versionServingPeriod) (float64, error) {
	s.row, s.sum, s.n = 0, 0, 0
	if s.windows != nil {
		s.pages = s.windows.Pages()
	}
	err := table.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		if s.windows != nil {
			if bad := s.windows.Check(rec); len(bad) > 0 {
				return fmt.Errorf("row %d: %s", s.row+int64(bad[0].Row), bad[0].Reason)
			}
			with, err := s.windows.Batch(s.pages, rec)
			if err != nil {
				return err
			}
			defer with.Release()
			rec = with
		}
		for done := int64(0); done < rec.NumRows(); {
			at := s.row + done
			end, version := s.row+rec.NumRows(), int64(0)
			for _, r := range periods {
				if r.from > at {
					end = min(end, r.from)
					break
				}
				version = r.version
			}
			end = min(end, at+256)
			if at < s.first {
				end = min(end, s.first)
			}
			part := rec.NewSlice(done, end-s.row)
			var err error
			if at >= s.first {
				err = s.addLosses(ctx, version, part)
			}
			part.Release()
			if err != nil {
				return err
			}
			done = end - s.row
		}
		s.row += rec.NumRows()
		return nil
	})
	return s.sum / max(1, s.n), err
}

// versionServingPeriods returns the serving periods of the published versions, in order. It also returns the periods that all
// versions would have had without a gate.
func versionServingPeriods(ctx context.Context, binary, dir, model string) (published, all []versionServingPeriod, err error) {
	text, err := exec.CommandContext(ctx, binary, "versions", model, "--json", "--evidence", "--data-dir", dir).Output()
	if err != nil {
		var failure struct{ Error, Kind string } // with --json, the command prints its error as an object
		if json.Unmarshal(text, &failure) == nil && failure.Kind == "not_found" {
			return nil, nil, nil // the job has made no version
		}
		return nil, nil, fmt.Errorf("tidemill versions %s: %w: %s", model, err, cmp.Or(failure.Error, string(text)))
	}
	for line := range bytes.Lines(text) {
		var v struct {
			Version  int64            `json:"version"`
			Decision string           `json:"decision"`
			Cut      []int64          `json:"cut"`
			Evidence []tidemill.Check `json:"evidence"`
		}
		if err := json.Unmarshal(line, &v); err != nil {
			return nil, nil, err
		}
		if len(v.Cut) != 1 {
			continue
		}
		r := versionServingPeriod{v.Version, v.Cut[0], v.Cut[0]}
		all = append(all, r)
		if v.Decision != tidemill.Published {
			continue
		}
		for _, c := range v.Evidence {
			switch c.Name {
			case "fresh_rows":
				r.from += int64(c.Values["rows"])
			case "line": // the gate judged the versions together, on the rows after the first version's training rows
				r.from = max(r.from, all[0].cut+int64(c.Values["rows"]))
			}
		}
		if n := len(published); n > 0 {
			r.from = max(r.from, published[n-1].from)
		}
		published = append(published, r)
	}
	for _, list := range [][]versionServingPeriod{published, all} {
		slices.SortFunc(list, func(a, b versionServingPeriod) int { return int(a.version - b.version) })
	}
	return published, all, nil
}

// versionLossEvaluator scores a model's versions on the rows of a table and sums the losses.
type versionLossEvaluator struct {
	client   *oipclient.Client
	store    *blob.Bucket
	model    string
	newest   int64 // number of the newest published version
	label    *tidemill.LabelSpec
	classes  []string  // the model's classes; the model may have seen only part of the table
	constant []float64 // the constant baseline's prediction, indexed by output

	row    int64 // current row of the table
	first  int64 // first row whose loss is counted
	sum, n float64
	// windows is the plan of the windowed aggregates, or nil if there are none. The evaluator computes them from the
	// rows before each row, because the node's own aggregates already include later rows.
	windows *windowed.Plan
	pages   *windowed.Pages

	columns map[int64][]string        // input columns, by version
	former  map[int64]*predict.Scorer // local scorers for the versions that the node has unloaded
}

// loadWindowPlan reads the plan of the windowed aggregates from a version.
func (s *versionLossEvaluator) loadWindowPlan(ctx context.Context, version int64) error {
	files, err := snapshot.ReadVersion(ctx, s.store, s.model, version)
	if err != nil {
		return err
	}
	m, err := predict.Load(files)
	if err != nil {
		return err
	}
	defer m.Close()
	s.windows = m.WindowPlan()
	return nil
}

// addLosses adds the losses of a version on the given rows. Version 0 stands for the constant baseline.
func (s *versionLossEvaluator) addLosses(ctx context.Context, version int64, rows arrow.RecordBatch) error {
	labels := tableload.Numbers(s.label, rows)
	var answer []float64
	if version > 0 {
		var err error
		if answer, err = s.predict(ctx, version, rows); err != nil {
			return err
		}
		if len(labels) == 0 || len(answer)%len(labels) != 0 {
			return fmt.Errorf("%d predictions for %d rows: %w", len(answer), len(labels), tidemill.ErrCorrupt)
		}
	}
	outputs := len(answer) / max(1, len(labels))
	for i, y := range labels {
		if math.IsNaN(y) {
			continue
		}
		p := s.constant
		if version > 0 {
			p = reorderClassOutputs(s.label, s.classes, answer[i*outputs:(i+1)*outputs])
		}
		s.sum, s.n = s.sum+demo.Loss(s.label.Type, y, p), s.n+1
	}
	return nil
}

// reorderClassOutputs reorders the prediction of a model with the given classes to match the outputs of label. A class that the
// model lacks gets probability 0.
func reorderClassOutputs(label *tidemill.LabelSpec, classes []string, p []float64) []float64 {
	if label.Type == tidemill.Regression {
		return p
	}
	if len(p) == 1 { // a binary model predicts only the probability of the second class
		p = []float64{1 - p[0], p[0]}
	}
	wanted := label.Classes
	if label.Type != tidemill.Multiclass {
		wanted = label.Positive[:1]
	}
	out := make([]float64, len(wanted))
	for i, class := range wanted {
		if at := slices.Index(classes, class); at >= 0 && at < len(p) {
			out[i] = p[at]
		}
	}
	return out
}

// predict returns a version's predictions for rows. It queries the node, or computes them locally if the node has
// unloaded that version.
func (s *versionLossEvaluator) predict(ctx context.Context, version int64, rows arrow.RecordBatch) ([]float64, error) {
	name := strconv.FormatInt(version, 10)
	for begun := time.Now(); s.columns[version] == nil && s.former[version] == nil; {
		in, err := s.client.Describe(ctx, s.model, name)
		switch {
		case err == nil:
			names := []string{}
			for _, i := range in.Wants {
				names = append(names, i.Name)
			}
			for _, i := range in.Fills { // send the table's own timestamps and the locally computed windowed aggregates
				if rows.Schema().HasField(i.Name) {
					names = append(names, i.Name)
				}
			}
			if s.columns == nil {
				s.columns = map[int64][]string{}
			}
			s.columns[version] = names
		case version != s.newest:
			files, err := snapshot.ReadVersion(ctx, s.store, s.model, version)
			if err != nil {
				return nil, err
			}
			m, err := predict.Load(files)
			if err != nil {
				return nil, err
			}
			s.former[version] = m.NewScorer()
		case time.Since(begun) > 10*time.Second:
			return nil, err
		case !retry.Sleep(ctx, 50*time.Millisecond):
			return nil, ctx.Err()
		}
	}
	if f := s.former[version]; f != nil {
		values, err := f.Predict(nil, rows)
		return addLabelOffsetToPredictions(values, f.Model().Spec().Label.Offset), err
	}
	answer, err := s.client.Predict(ctx, s.model, name, s.columns[version], rows)
	if answer.Wide != nil {
		return answer.Wide, err
	}
	return addLabelOffsetToPredictions(answer.Predictions, 0), err
}

// addLabelOffsetToPredictions converts predictions to float64 and adds the label's offset. float32 has too few digits for the sum.
func addLabelOffsetToPredictions(values []float32, offset float64) []float64 {
	out := make([]float64, len(values))
	for i, x := range values {
		out[i] = offset + float64(x)
	}
	return out
}
