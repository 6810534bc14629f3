package line

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// # Followed versions
//
// Imports and labelled versions are measured on rows that the judge keeps anyway. They are scored at most twice a second, so the cost does
// not grow with the stream's rate.
//
// Rejected:
//   - A stored chain of figures per 1,000 rows. It needs a format and retention, and the metrics already give a history.
//   - Waking the judge when enough rows have arrived, as for other models without a job. Figures and withdrawals would be late by up to a
//     quarter of the rows read so far.
//
// Limits. The judge stores its accounts only with a decision. After a restart it reads all rows since the last one, which may be many for
// an import without a job. Without a job, nothing holds the topic's rows for the judge. A labelled version whose windowed columns differ
// from the current job's gets no figures.

// contenderMetrics holds the metrics of a model's job, rivals, imports and labelled versions on the recent rows. The metrics are
// only reported: they affect no decision and are not stored.
type contenderMetrics struct {
	imports    []int64           // numbers of the newest imported versions, ascending
	followed   []followedVersion // the imported and labelled versions that are measured, in ascending order
	contenders []wire.Contender
	stale      bool      // the contenders or the recent rows have changed since they were measured
	next       time.Time // the earliest time of the next measurement
}

// contender identifies a source of predictions: a job, whose newest version answers each row, or a single version.
type contender struct {
	job     string
	version int64
	// isRanking marks the predictions that are served, if the others have the offsets of a contest.
	isRanking bool
}

// ranking returns the key of the contender's served predictions.
func (c contender) ranking() contender { return contender{c.job, c.version, true} }

// followedVersion is a version that is scored on new rows whether it serves or not.
type followedVersion struct {
	version    int64
	kind, name string       // the Kind and Name of the version's wire.Contender
	cut        tidemill.Cut // the version was not trained on the rows after this cut; nil if it cannot be scored on this job's rows
}

const (
	// followedLabels is the number of labelled versions whose quality is measured, in addition to the imports. Each is
	// held in memory.
	followedLabels = 4
	// The pause between measurements is measureShare times the duration of one, and at least measureEvery. Followed
	// versions are scored only during a measurement, so their cost does not grow with the rate of the stream.
	measureShare = 10
	measureEvery = 500 * time.Millisecond
)

// hasContenders reports whether the model has rivals, imports or labelled versions to measure. All rows are then read, even
// without a job.
func (p *Driver) hasContenders() bool {
	return p.rows.IsTopicUsable() && len(p.heads) > 0 && len(p.quality.followed)+len(p.rivals) > 0
}

// hasChallengers reports whether the model's job has rivals or imports, and is therefore measured too.
func (p *Driver) hasChallengers() bool {
	return len(p.rivals)+len(p.quality.imports) > 0 && p.cfg.Lineage != tidemill.ImportLineage
}

// addImport starts to follow an imported version, and drops the oldest import if there are too many.
func (q *contenderMetrics) addImport(version int64) {
	all := slices.Compact(slices.Sorted(slices.Values(append(q.imports, version))))
	q.imports = all[max(0, len(all)-registry.FollowedImports):]
}

// refreshFollowedVersions reads the model's version labels, and loads the imported and labelled versions whose quality is
// measured.
func (p *Driver) refreshFollowedVersions(ctx context.Context) error {
	var names map[int64][]string
	err := retry.Do(ctx, p.cfg.Logger, "read the model's labels", func() (err error) {
		names, err = record.Labels(ctx, p.cfg.Records.Bucket, p.cfg.Gate.Model)
		return err
	})
	if err != nil {
		return err
	}
	q, labelled := &p.quality, slices.Sorted(maps.Keys(names))
	wanted := append(labelled[max(0, len(labelled)-followedLabels):], q.imports...)
	slices.Sort(wanted)
	var now []followedVersion
	for _, n := range slices.Compact(wanted) {
		var f followedVersion
		if at := slices.IndexFunc(q.followed, func(f followedVersion) bool { return f.version == n }); at >= 0 {
			f = q.followed[at]
		} else if f, err = p.loadFollowedVersion(ctx, n); err != nil {
			return err
		}
		if f.kind == wire.ContenderLabelled {
			f.name = strings.Join(names[n], ",")
		}
		now = append(now, f)
	}
	q.followed, q.stale = now, q.stale || !reflect.DeepEqual(now, q.followed)
	p.freeModels()
	return nil
}

// loadFollowedVersion prepares a version for scoring.
func (p *Driver) loadFollowedVersion(ctx context.Context, n int64) (followedVersion, error) {
	f := followedVersion{version: n, kind: wire.ContenderLabelled}
	files, err := p.models.Read(ctx, n)
	if retry.IsDataLoss(err) {
		return f, nil
	} else if err != nil {
		return f, err
	}
	if files.Version.Imported() {
		f.kind, f.name = wire.ContenderImport, "exported"
		// the version has no trained parameters, and only wraps another library's file
		if files.Version.Digest == snapshot.DigestOfParts(nil).String() {
			for name := range files.Spec.Files {
				f.name = name
			}
		}
	}
	if !files.Spec.SameTask(&p.rows.Spec) || !p.rows.IsComparable(&files.Spec) || !hasAllWindowsOf(&p.rows.Spec, &files.Spec) {
		return f, nil
	}
	if p.models.Scorer(n) == nil {
		if err := p.models.Load(files); wire.IsTransient(err) {
			return f, err
		} else if err != nil {
			p.cfg.Logger.Warn("a followed version cannot be loaded", "version", n, "err", err)
			return f, nil
		}
	}
	f.cut, err = p.rows.VersionCutCappedAtEnd(ctx, files)
	return f, err
}

// hasAllWindowsOf reports whether s has all windowed columns of another spec.
func hasAllWindowsOf(s, other *tidemill.Spec) bool {
	for _, c := range other.Columns {
		if c.Expr == "" && !slices.ContainsFunc(s.Columns, func(own tidemill.MemorySpec) bool { return reflect.DeepEqual(own, c) }) {
			return false
		}
	}
	return true
}

// Contenders returns the last measured quality of the model's job, rivals, imports and labelled versions. The caller
// must not change the result.
func (p *Driver) Contenders() []wire.Contender { return p.quality.contenders }

// refreshContenderQuality updates the contenders' figures if they are stale and the pause has passed.
func (p *Driver) refreshContenderQuality() {
	q, began := &p.quality, time.Now()
	if !q.stale || began.Before(q.next) {
		return
	}
	var all []wire.Contender
	champion := p.line.Champion().Version
	if p.hasChallengers() {
		newest, job := p.line.Newest().Version, p.rows.Job
		all = append(all, wire.Contender{Kind: wire.ContenderJob, Name: job, Version: newest, Serves: champion != 0 && champion == newest, Recent: p.evaluateContender(contender{job: job})})
	}
	for _, rv := range p.rivals {
		c := wire.Contender{Kind: wire.ContenderRival, Name: rv.name, State: "waiting for the rival's first published version"}
		if rv.scorer != nil {
			c.Version, c.Recent = rv.scorer.Model().Version().Number, p.evaluateContender(contender{job: rv.name})
			c.Serves, c.State = p.line.RivalStanding(rv.name)
		}
		all = append(all, c)
	}
	for _, f := range q.followed {
		p.predictRecentRows(f)
		c := wire.Contender{Kind: f.kind, Name: f.name, Version: f.version, Serves: f.version == champion, Recent: p.evaluateContender(contender{version: f.version})}
		for _, s := range p.line.Standings() {
			if s.Version == f.version {
				c.State = s.Reason
			}
		}
		all = append(all, c)
	}
	for i := range all {
		all[i].Model = p.cfg.Gate.Model
	}
	q.contenders, q.stale, q.next = all, false, time.Now().Add(max(measureEvery, measureShare*time.Since(began)))
}

// predictRecentRows makes a followed version predict the recent rows that it was not trained on and has not predicted yet.
func (p *Driver) predictRecentRows(f followedVersion) {
	s, key := p.models.Scorer(f.version), contender{version: f.version}
	for _, b := range p.recent.batches {
		if _, done := b.answers[key]; done || s == nil || f.cut == nil {
			continue
		}
		trained := sort.Search(len(b.labels), func(i int) bool { return b.Offset(i) >= rows.PartitionOffsetInCut(f.cut, b.Partition) })
		if trained < len(b.labels) {
			rec := b.Rows.NewSlice(int64(trained), b.Rows.NumRows())
			b.answers[key.ranking()] = servedPredictionsOrNil(p.rows, s, rec)
			if b.answers[key] = b.answers[key.ranking()]; b.answers[key] != nil && feature.TrainingOnlyColumns(s.Model().Spec()) != nil {
				b.answers[key], _ = p.rows.Predict(s, rec) // without offsets, the loss needs the logged values
			}
			rec.Release()
		}
	}
}

// servedPredictionsOrNil returns the predictions that s would serve for the rows, without the columns that only training has. It returns
// nil if s refuses the rows or a prediction is not finite. If only the job's graph can compute the loss, each row's loss stands in for
// its prediction.
func servedPredictionsOrNil(r *rows.Reader, s *predict.Scorer, rec arrow.RecordBatch) []float32 {
	served, err := feature.WithServedValues(s.Model().Spec(), rec.Schema(), rec, feature.ServeAlways)
	if err != nil {
		return nil
	}
	defer served.Release()
	answer := r.Predict
	if r.Spec.Architecture.GraphLoss != nil {
		answer = r.Losses
	}
	answers, err := answer(s, served)
	if err != nil || slices.ContainsFunc(answers, func(a float32) bool { return a-a != 0 }) {
		return nil
	}
	return answers
}

// evaluateContender evaluates a contender on the recent rows that it has predicted. It returns nil if there are none.
func (p *Driver) evaluateContender(c contender) *wire.Quality {
	if p.rows.Spec.Architecture.GraphLoss != nil {
		return p.meanGraphLosses(c)
	}
	objective := task.ObjectiveOf(&p.rows.Spec)
	objective.Outcome.Offset = 0 // the offset is already subtracted from the stored labels
	sheet, outputs := evalmetrics.NewForObjective(objective), max(1, len(objective.Outcome.Classes))
	sheet.UseLossOf(&p.rows.Spec)
	var served, baseline []float32
	for _, b := range p.recent.batches {
		answers := b.answers[c]
		if ranking := b.answers[c.ranking()]; len(ranking) == len(answers) {
			served = append(served, ranking...)
		} else {
			served = append(served, answers...)
		}
		for i := len(b.labels) - len(answers)/outputs; i < len(b.labels); i, answers = i+1, answers[outputs:] {
			if sheet.Add(float64(b.labels[i]), b.rowWeight(i), answers[:outputs]) != nil {
				return nil
			}
			baseline = append(baseline, b.baseline[i])
		}
	}
	sheet.SetRanking(served)
	sheet.SetBaselineLosses(baseline)
	res := sheet.Result()
	if res.OwnLoss == nil || res.OwnLoss.Baseline == nil {
		return nil
	}
	return &wire.Quality{Rows: res.Rows, Unit: res.OwnLoss.Unit, Loss: res.OwnLoss.Value, Baseline: *res.OwnLoss.Baseline, Accuracy: res.Accuracy, AUC: res.AUC}
}

// meanGraphLosses is evaluateContender for answers that are losses. It leaves out the rows that have no baseline yet.
func (p *Driver) meanGraphLosses(c contender) *wire.Quality {
	q, total := wire.Quality{Unit: engine.LossUnit(&p.rows.Spec).Metric()}, 0.0
	for _, b := range p.recent.batches {
		for k, loss := range b.answers[c] {
			i := len(b.labels) - len(b.answers[c]) + k
			if w, baseline := b.rowWeight(i), float64(b.baseline[i]); baseline-baseline == 0 {
				q.Rows, q.Loss, q.Baseline, total = q.Rows+1, q.Loss+w*float64(loss), q.Baseline+w*baseline, total+w
			}
		}
	}
	if total == 0 {
		return nil
	}
	q.Loss, q.Baseline = q.Loss/total, q.Baseline/total
	return &q
}
