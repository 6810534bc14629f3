package judge

import (
	"context"
	"encoding/json"
	"maps"
	"math"
	"reflect"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/evaluate"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
)

// This file measures a model's contenders on the newest rows, which the line keeps anyway. Nothing of it decides, and nothing is stored:
// after a restart the rows are read again.

// contender is the key of predictions: a job, whose newest version answers each row as it comes, or a single version.
type contender struct {
	job     string
	version int64
}

// followed is a version that is scored on new rows whether it serves or not.
type followed struct {
	version    int64
	kind, name string       // as in wire.Contender
	cut        tidemill.Cut // it has not learned the rows after it; nil: it cannot be scored on this job's rows
}

const (
	// followedLabels is how many labelled versions are followed beside the imports: the newest. Each is in memory.
	followedLabels = 4
	// measureShare is how many times as long as measuring takes the next one waits at least. Single versions are scored then and on the
	// kept rows alone, so their cost does not grow with the rate of the stream.
	measureShare = 10
)

// stays reports whether the run reads all rows that come, with or without a job.
func (r *run) stays() bool {
	return r.line != nil && r.plan != nil && len(r.line.heads) > 0 && len(r.line.followed)+len(r.line.rivals) > 0
}

// contested reports whether the model's job has rivals or imports beside it, and is measured too.
func (l *line) contested() bool {
	return len(l.rivals)+len(l.imports) > 0 && l.lineage != tidemill.ImportLineage
}

// mayHaveContenders is a cheap guess, for a model that this process has not judged yet.
func (j *Judge) mayHaveContenders(ctx context.Context, model string, newest int64) bool {
	if v, err := registry.ReadVersionRecord(ctx, j.cfg.Bucket, model, newest); err == nil && v.Outside() || len(j.rivalsOf(model)) > 0 {
		return true
	}
	names, _ := labels(ctx, j.cfg.Bucket, model)
	return len(names) > 0
}

// noteImport has an imported version be followed, in place of the oldest one.
func (l *line) noteImport(version int64) {
	all := slices.Compact(slices.Sorted(slices.Values(append(l.imports, version))))
	l.imports = all[max(0, len(all)-registry.FollowedImports):]
}

// lookForContenders brings rivals up to date, and with thorough the followed versions too.
func (r *run) lookForContenders(ctx context.Context, thorough bool) error {
	if err := r.lookForRivals(ctx); err != nil || !thorough {
		return err
	}
	if r.ended && r.grown(ctx) {
		return errGrown
	}
	var names map[int64][]string
	err := retry.Do(ctx, r.log, "read the model's labels", func() (err error) {
		names, err = labels(ctx, r.j.cfg.Bucket, r.model)
		return err
	})
	if err != nil {
		return err
	}
	l := r.line
	labelled := slices.Sorted(maps.Keys(names))
	wanted := append(labelled[max(0, len(labelled)-followedLabels):], l.imports...)
	slices.Sort(wanted)
	var now []followed
	for _, n := range slices.Compact(wanted) {
		var f followed
		if at := slices.IndexFunc(l.followed, func(f followed) bool { return f.version == n }); at >= 0 {
			f = l.followed[at]
		} else if f, err = r.loadFollowed(ctx, n); err != nil {
			return err
		}
		if f.kind == wire.ContenderLabelled {
			f.name = strings.Join(names[n], ",")
		}
		now = append(now, f)
	}
	l.followed, l.unmeasured = now, l.unmeasured || !reflect.DeepEqual(now, l.followed)
	r.forgetModels()
	return nil
}

// grown reports whether the topic has more partitions than are read. While a job runs, its versions say so.
func (r *run) grown(ctx context.Context) bool {
	topic, err := source.OpenSpec(ctx, r.j.cfg.Source, &r.spec.Stream)
	if err != nil {
		return false // the readers will say
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	return err == nil && len(info.Next) > r.parts
}

// loadFollowed makes a version ready to be scored.
func (r *run) loadFollowed(ctx context.Context, n int64) (followed, error) {
	f := followed{version: n, kind: wire.ContenderLabelled}
	files, err := r.stored(ctx, n)
	if retry.Lost(err) {
		return f, nil
	} else if err != nil {
		return f, err
	}
	if files.Version.Imported() {
		f.kind = wire.ContenderImport
		for name := range files.Spec.Files { // it has one
			f.name = name
		}
	}
	if !files.Spec.SameTask(&r.spec) || !hasWindows(&r.spec, &files.Spec) {
		return f, nil
	}
	if r.scorers[n] == nil {
		m, err := predict.LoadIn(files, r.j.cfg.Isolator)
		if err != nil {
			r.log.Warn("a followed version cannot be loaded", "version", n, "err", err)
			return f, nil
		}
		r.scoreWith(n, m)
	}
	f.cut, err = r.within(ctx, files)
	return f, err
}

// hasWindows reports whether rows with the windowed columns of s have all those of another spec.
func hasWindows(s, other *tidemill.Spec) bool {
	for _, c := range other.Columns {
		if c.Expr == "" && !slices.ContainsFunc(s.Columns, func(own tidemill.MemorySpec) bool { return reflect.DeepEqual(own, c) }) {
			return false
		}
	}
	return true
}

// measure brings r.contenders up to date, if something has changed and it is time to.
func (r *run) measure() {
	l, began := r.line, time.Now()
	if l == nil || !l.unmeasured || began.Before(l.measureAt) {
		return
	}
	var all []wire.Contender
	champion := l.Champion().Version
	if l.contested() {
		newest := l.Newest().Version
		all = append(all, wire.Contender{Kind: wire.ContenderJob, Name: r.trained, Version: newest, Serves: champion != 0 && champion == newest, Recent: r.quality(contender{job: r.trained})})
	}
	for _, rv := range l.rivals {
		c := wire.Contender{Kind: wire.ContenderRival, Name: rv.name, State: "waits for its first published version"}
		if rv.scorer != nil {
			c.Version, c.Recent = rv.scorer.Model().Version().Number, r.quality(contender{job: rv.name})
			c.Serves, c.State = l.RivalStanding(rv.name)
		}
		all = append(all, c)
	}
	for _, f := range l.followed {
		r.answerKept(f)
		c := wire.Contender{Kind: f.kind, Name: f.name, Version: f.version, Serves: f.version == champion, Recent: r.quality(contender{version: f.version})}
		for _, s := range l.Standings() {
			if s.Version == f.version {
				c.State = s.Reason
			}
		}
		all = append(all, c)
	}
	for i := range all {
		all[i].Model = r.model
	}
	l.unmeasured, l.measureAt = false, time.Now().Add(max(sayEvery, measureShare*time.Since(began)))
	r.mu.Lock()
	defer r.mu.Unlock()
	r.contenders = all
}

// answerKept has a followed version predict the kept rows that are new to it.
func (r *run) answerKept(f followed) {
	s, key := r.scorers[f.version], contender{version: f.version}
	for _, b := range r.line.newest {
		if _, done := b.answers[key]; done || s == nil || f.cut == nil {
			continue
		}
		learned := sort.Search(len(b.labels), func(i int) bool { return b.at.Offset(i) >= lower(f.cut, b.at.Partition) })
		if learned < len(b.labels) {
			rows := b.rows.NewSlice(int64(learned), b.rows.NumRows())
			b.answers[key] = answersFor(s, rows)
			rows.Release()
		}
	}
}

// answersFor returns the predictions of s, or nil where it refuses the rows: they are then left out of its figures.
func answersFor(s *predict.Scorer, rows arrow.RecordBatch) []float32 {
	answers, err := s.Predict(nil, rows)
	if err != nil || slices.ContainsFunc(answers, func(a float32) bool { return a-a != 0 }) {
		return nil
	}
	return answers
}

// quality measures a contender on the kept rows that it has answered; nil: there are none.
func (r *run) quality(c contender) *wire.Quality {
	label := r.spec.Label
	label.Offset = 0 // it was subtracted from the kept labels
	sheet, outputs := evaluate.New(label), max(1, len(label.Classes))
	for _, b := range r.line.newest {
		answers := b.answers[c]
		for i := len(b.labels) - len(answers)/outputs; i < len(b.labels); i, answers = i+1, answers[outputs:] {
			weight := 1.0
			if len(b.weights) > 0 {
				weight = float64(b.weights[i])
			}
			if sheet.Add(float64(b.labels[i]), weight, answers[:outputs]) != nil {
				return nil
			}
		}
	}
	res := sheet.Result()
	loss, baseline := res.LogLoss, res.ConstantLogLoss
	if r.spec.Label.Type == tidemill.Regression {
		loss, baseline = res.RMSE, res.ConstantRMSE
	}
	if loss == nil || baseline == nil || math.IsNaN(*loss-*loss) { // JSON has finite numbers only
		return nil
	}
	return &wire.Quality{Rows: res.Rows, Loss: *loss, Baseline: *baseline, Accuracy: res.Accuracy, AUC: res.AUC}
}

// Contenders lists a model's job, its rivals and its followed versions, with their quality on the newest rows; for "" those of all
// models. A job that is alone is not listed, and nothing is for some seconds after the process that judged the model has ended.
func (j *Judge) Contenders(ctx context.Context, model string) ([]wire.Contender, error) {
	if model != "" {
		if _, err := j.Newest(ctx, model, 1, false); err != nil {
			return nil, err
		}
	}
	leases, err := j.cfg.Sessions.List(ctx, wire.JudgePrefix)
	out := []wire.Contender{}
	for _, e := range leases {
		var s wire.Judging
		if (model == "" || e.Key == wire.JudgePrefix+model) && json.Unmarshal(e.Value, &s) == nil {
			out = append(out, s.Contenders...)
		}
	}
	return out, err
}

// Measured returns the contenders of the models that are judged here.
func (j *Judge) Measured() []wire.Contender {
	var out []wire.Contender
	for _, r := range j.running() {
		r.mu.Lock()
		out = append(out, r.contenders...)
		r.mu.Unlock()
	}
	return out
}
