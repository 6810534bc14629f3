package judge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// Limits of the evaluation behind the web page's curves and column importance.
const (
	minCurveRows    = 100    // minimum number of unseen rows for an evaluation
	wantedCurveRows = 10_000 // preferred number of rows, enough for a rare class; small topics use a twentieth of their rows
	curvePoints     = 2000   // enough to look up any threshold
	maxVersionsBack = 128
	curvesTimeout   = 10 * time.Second

	minImportanceRows    = 500
	maxImportanceColumns = 100 // more columns would take too long
)

// Curves evaluates the predictions from which a binary model's served loss comes. If its labels arrive late, and too few rows were
// scored at that delay, the error wraps tidemill.ErrNotFound.
//
// For other models it evaluates the champion on rows that it was not trained on. A job that keeps training has few such rows, so an
// earlier version with more of them usually takes the champion's place.
func (j *Judge) Curves(ctx context.Context, model string) (*history.Evaluation, error) {
	ctx, cancel := context.WithTimeout(ctx, curvesTimeout)
	defer cancel()
	own, err := j.readVersionsUpToChampion(ctx, model)
	if err != nil {
		return nil, err
	}
	s := &own.newest.Spec
	late := gate.Lag(s.Label.Delay) > 0
	if task.ObjectiveOf(s).IsBinary() && engine.OtherLossName(s) == "" { // the gate derives the predictions from their log losses
		blocks, at, err := j.servedPredictions(ctx, model, own.champion)
		switch {
		case err != nil:
			return nil, err
		case blocks != nil:
			e := evaluateServedPredictions(s.Label, blocks)
			e.Version, e.At = own.newest.Version.Number, at.UnixMilli()
			return e, nil
		case late && s.Gate.Lined():
			return nil, fmt.Errorf("too few predictions of model %s were scored at its label delay of %s: %w", model, s.Label.Delay, tidemill.ErrNotFound)
		}
	}
	e, err := j.evaluateOnRecentRows(ctx, own, false)
	if err != nil {
		return nil, err
	}
	return &history.Evaluation{
		Version: e.Version, Label: history.Label{Column: e.Label, Type: s.Label.Type, Positive: e.Positive},
		Result: e.Result, Curve: e.Curve, Diagnostics: e.Diagnostics, Notes: e.Notes,
		LabelDelay: e.LabelDelay, At: time.Now().UnixMilli(), RowsPerDay: e.RowsPerDay,
	}, nil
}

// Importance measures the permutation importance of a recent version's columns, on rows that it was not trained on.
func (j *Judge) Importance(ctx context.Context, model string) (*history.Matters, error) {
	own, err := j.readVersionsUpToChampion(ctx, model)
	if err != nil {
		return nil, err
	}
	e, err := j.evaluateOnRecentRows(ctx, own, true)
	if err != nil {
		return nil, err
	}
	return &history.Matters{Version: e.Version, At: time.Now().UnixMilli(), Importance: e.Importance}, nil
}

// versionsUpToChampion describes a model's champion and the versions before it, or all versions if none serves.
type versionsUpToChampion struct {
	champion *tidemill.Champion // nil if the model has no champion record
	numbers  []int64
	newest   *snapshot.VersionManifest // the last of numbers
}

func (j *Judge) readVersionsUpToChampion(ctx context.Context, model string) (*versionsUpToChampion, error) {
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil {
		return nil, err
	}
	champion, err := registry.Serving(ctx, j.cfg.Bucket, model)
	if err != nil {
		return nil, err
	}
	if champion != nil && len(champion.Constant) == 0 {
		numbers = slices.DeleteFunc(numbers, func(n int64) bool { return n > champion.Version })
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("model %s has no version: %w", model, tidemill.ErrNotFound)
	}
	newest, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, numbers[len(numbers)-1])
	if err != nil {
		return nil, err
	}
	return &versionsUpToChampion{champion, numbers, newest}, nil
}

// evaluateOnRecentRows evaluates the champion or an earlier version on rows that it was not trained on.
func (j *Judge) evaluateOnRecentRows(ctx context.Context, own *versionsUpToChampion, importance bool) (*evaluator.Evaluation, error) {
	newest, model := own.newest, own.newest.Version.Model
	if err := task.Label.Check(&newest.Spec, "model "+model); err != nil {
		return nil, err
	}
	log, err := (&evaluator.Replay{Spec: &newest.Spec, Stream: j.cfg.Source}).OpenTopic(ctx, newest.Spec.Stream.Topic)
	if err != nil {
		return nil, err
	}
	defer log.Topic.Close()
	if evaluator.LeavesOutRecentRows(&newest.Spec, &newest.Version) {
		return j.evaluateAtLabelDelay(ctx, log, own, importance)
	}
	v, err := j.findVersionWithEnoughTestRows(ctx, log, newest, own.numbers, importance)
	if err != nil {
		return nil, err
	}
	if importance && log.CountUnseenOffsets(&v.Version) < minImportanceRows {
		return nil, fmt.Errorf("cannot measure column importance: fewer than %d rows arrived after the recent versions of model %s: %w", minImportanceRows, model, tidemill.ErrNotFound)
	}
	return j.evaluateOnUnseenRows(ctx, log, v, importance)
}

// evaluateAtLabelDelay evaluates the champion or, if it is too new to have answered any labelled row, the version that the command
// evaluate takes in its place.
func (j *Judge) evaluateAtLabelDelay(ctx context.Context, log *evaluator.OpenedTopic, own *versionsUpToChampion, importance bool) (*evaluator.Evaluation, error) {
	e, err := j.evaluateOnUnseenRows(ctx, log, own.newest, importance)
	tooRecent, ok := errors.AsType[*evaluator.TooRecentError](err)
	if !ok {
		return e, err
	}
	model := own.newest.Version.Model
	var earlier []tidemill.Version
	for _, n := range own.numbers {
		if v, err := registry.ReadVersionMetadata(ctx, j.cfg.Bucket, model, n); err == nil && v.Lineage == own.newest.Version.Lineage && !v.Outside() {
			earlier = append(earlier, v)
		}
	}
	for _, v := range tooRecent.OldEnough(earlier) {
		m, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, v.Number)
		if err == nil {
			e, err = j.evaluateOnUnseenRows(ctx, log, m, importance)
		}
		if !errors.Is(err, tidemill.ErrNotFound) { // otherwise retention has deleted the version
			return e, err
		}
	}
	return nil, fmt.Errorf("no version of model %s is one label delay older than its rows: %w", model, tidemill.ErrNotFound)
}

// findVersionWithEnoughTestRows searches for a version that is followed by enough rows that it was not trained on. It goes back
// from the newest version in doubling steps, within the same training run. The argument numbers lists the model's
// versions up to the newest.
func (j *Judge) findVersionWithEnoughTestRows(ctx context.Context, log *evaluator.OpenedTopic, newest *snapshot.VersionManifest, numbers []int64, importance bool) (*snapshot.VersionManifest, error) {
	wanted := min(max(log.Info.Next.Rows()/20, 5*minCurveRows), wantedCurveRows)
	if task.Horizon.In(&newest.Spec) && !importance { // series have few rows, and a version far back would forecast much worse than the champion
		wanted = min(max(log.Info.Next.Rows()/20, minCurveRows), wantedCurveRows)
	}
	v, last := newest, len(numbers)-1
	for back := 1; log.CountUnseenOffsets(&v.Version) < wanted && !newest.Version.Outside() && back <= min(maxVersionsBack, 2*last-1); back *= 2 {
		m, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, newest.Version.Model, numbers[max(0, last-back)])
		switch {
		case errors.Is(err, tidemill.ErrNotFound): // the version was removed after it was listed
		case err != nil:
			return nil, err
		case m.Version.Lineage == newest.Version.Lineage && !m.Version.Outside():
			v = m
		}
	}
	if log.CountUnseenOffsets(&v.Version) < minCurveRows {
		return nil, fmt.Errorf("fewer than %d rows followed the versions of model %s: %w", minCurveRows, v.Version.Model, tidemill.ErrNotFound)
	}
	return v, nil
}

func (j *Judge) evaluateOnUnseenRows(ctx context.Context, log *evaluator.OpenedTopic, v *snapshot.VersionManifest, importance bool) (*evaluator.Evaluation, error) {
	files, err := j.cfg.Tables.ReadFiles(ctx, j.cfg.Bucket, v, nil)
	if err != nil {
		return nil, err
	}
	m, err := predict.LoadWithCrashIsolation(files, j.cfg.Isolator)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	var inputs []string
	if importance {
		inputs = j.cfg.RequestColumns(m)
	}
	if len(inputs) > maxImportanceColumns {
		return nil, tidemill.Invalid("column importance is not measured here for a model with more than %d columns", "run tidemill evaluate MODEL ROWS --importance", maxImportanceColumns)
	}
	evaluator := evaluator.Evaluator{
		Replay:   evaluator.Replay{Spec: m.Spec(), Job: v.Version.Job, Store: j.cfg.Bucket, Stream: j.cfg.Source, Computes: m.ComputesWindow},
		Version:  v.Version,
		NewMeter: tasks.Of(m.Spec()).NewMeter,
		Options:  evaluator.Options{Importance: importance, CurvePoints: curvePoints},
		Inputs: func(s *arrow.Schema) []string {
			return slices.DeleteFunc(slices.Clone(inputs), func(name string) bool { return !s.HasField(name) })
		},
		Predict: func(_ context.Context, rows arrow.RecordBatch) ([]float32, error) {
			return m.NewScorer().Predict(nil, rows)
		},
		Named: func(_ context.Context, rows arrow.RecordBatch, names []string) ([]float32, []arrow.Array, error) {
			return m.NewScorer().PredictWithOutputs(rows, names)
		},
	}
	return evaluator.EvaluateUnseenRows(ctx, log)
}
