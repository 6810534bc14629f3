package spec

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/ps/optim"
)

// # Default optimizer
//
// Plain Adagrad and FTRL slow down forever, and cannot follow a relation that changes. The default is therefore Adagrad whose accumulator
// decays (memory).
//
// Every feature steps on the same error, so at a fixed rate a score's noise grows with the number of features. Strong effects need high
// rates, however. A weight's rate therefore rises by boost times its net movement over about 1,000 updates, in which noise cancels. That
// costs one float per weight, and 1.4 times the CPU time for a softmax of 50 classes.
//
// Rejected:
//   - A low fixed rate. It suits clicks, but raised the loss on spam messages by 74 %.
//   - Gradient clipping by default. One id would slow all ids of its batch.
//   - Full second-order steps. They are far better on correlated numbers, but their cost is quadratic.

// trainedWarmupRows is the length of the default warm-up of a graph that is already trained. Adagrad's accumulators begin
// nearly empty, so its first steps at the full rate would undo that training.
const trainedWarmupRows = 200_000

// ModelTraining is the way in which the model of a graph file is trained in its framework.
type ModelTraining struct {
	Dense  tidemill.OptimizerChoice
	Tables map[string]tidemill.OptimizerChoice // of the tables whose stored rows are fine-tuned
	Batch  int                                 // rows in a step; 0 if the model does not say
}

// UseModelTraining gives a graph the optimizer and the batch size of its model, where the job names none. s is the job file's spec
// before defaults are applied. Other tables keep the default optimizer. The weights are averaged unless the batch size is the model's.
func UseModelTraining(s *tidemill.Spec, model ModelTraining) {
	o, t := &s.Optimizer, &s.Train
	if model.Batch > 0 && t.Batch == 0 && t.Round == 0 {
		t.Batch = model.Batch
		setIfZero(&t.FirstBatch, model.Batch)
	}
	if o.Dense.Kind != "" || model.Dense.Kind == "" {
		return
	}
	o.Dense = model.Dense
	if s.Architecture.Trained { // the optimizer's state begins anew
		schedule := *cmp.Or(o.Dense.Schedule, &tidemill.Schedule{Kind: optim.Warmup})
		setIfZero(&schedule.Warmup, trainedWarmupRows)
		o.Dense.Schedule = &schedule
	}
	if model.Batch == 0 {
		o.Average = cmp.Or(o.Average, defaultAverage())
	}
	if len(model.Tables) > 0 && o.Sparse.Kind == "" {
		all := maps.Clone(model.Tables)
		maps.Copy(all, o.Tables)
		o.Tables = all
		setTextIfEmpty(&t.Reduction, tidemill.ReduceMean) // a framework's rates are for the mean
	}
	if tablesScale(o) {
		setTextIfEmpty(&t.Reduction, tidemill.ReduceSumTables)
	}
}

func defaultAverage() *tidemill.AverageSpec { return &tidemill.AverageSpec{Decay: 0.9999, Dense: true} }

// tablesScale reports whether the optimizers of all tables normalize their gradients.
func tablesScale(o *tidemill.OptimizerSpec) bool {
	all := optim.Scales(o.Sparse.Kind)
	for _, t := range o.Tables {
		all = all && optim.Scales(t.Kind)
	}
	return all
}

func optimizerDefaults(s *tidemill.Spec) {
	o := &s.Optimizer
	sparse, dense := defaultOptimizers(s)
	if s.Architecture.Trained {
		sparse.Schedule = &tidemill.Schedule{Kind: optim.Warmup, Warmup: trainedWarmupRows}
		dense.Schedule = new(*sparse.Schedule)
	}
	kind := s.Architecture.Kind
	if o.Average == nil && o.Dense.Kind == "" && (isLinear(kind) || kind == tidemill.Graph) {
		// Correlated numeric features need a high learning rate, and a graph gets one that was not tuned for it. Averaging
		// the weights removes the noise that a high rate causes.
		o.Average = defaultAverage()
	}
	if o.Sparse.Kind == "" {
		o.Sparse = sparse
	}
	if o.Dense.Kind == "" {
		o.Dense = dense
	}
}

// defaultOptimizers returns the optimizers for a job that names none. With these learning rates and memory lengths, no
// architecture did worse than the constant baseline on synthetic and public streams, and models keep up with a drifting
// stream.
func defaultOptimizers(s *tidemill.Spec) (sparse, dense tidemill.OptimizerChoice) {
	kind := s.Architecture.Kind
	fading := func(rate, initial float64) tidemill.OptimizerChoice {
		return tidemill.OptimizerChoice{Kind: tidemill.Adagrad, LR: rate, Initial: initial, Memory: 1000}
	}
	boosted := func(rate, initial float64) tidemill.OptimizerChoice {
		return tidemill.OptimizerChoice{Kind: tidemill.Adagrad, LR: rate, Initial: initial, Memory: 10_000, Boost: 0.5}
	}
	tableRate, denseRate := rateForFeatures(0.2, len(s.Features)), rateForFeatures(0.1, len(s.Features))
	switch {
	case isLinear(kind):
		return boosted(tableRate, 0.5), boosted(0.1, 10)
	case kind == tidemill.FM:
		return fading(tableRate, 0.3), fading(denseRate, 1)
	case kind == tidemill.DeepFM || kind == tidemill.DCN:
		return fading(min(0.1, tableRate), 0.3), fading(min(0.05, denseRate), 1)
	case kind == tidemill.Graph && !s.Architecture.Trained:
		// The gradient that reaches an embedding through several layers is small. With a larger first accumulator, rare ids would
		// hardly move.
		return fading(0.1, 0.003), fading(0.05, 1)
	}
	return fading(0.1, 0.3), fading(0.05, 1)
}

// rateForFeatures returns a learning rate that is rate for up to four features, and falls with the root of their number
// beyond that. It is rounded to thousandths. Every feature of a row takes a step on the same error, so at a fixed rate the
// noise of the score would grow with the number of features.
func rateForFeatures(rate float64, features int) float64 {
	return max(1, math.Round(2000*rate/math.Sqrt(float64(max(4, features))))) / 1000
}

func rejectOptimizerZeros(o *tidemill.OptimizerSpec, refuse rejectZeroFunc) {
	for _, side := range []struct {
		path string
		c    *tidemill.OptimizerChoice
	}{{"optimizer.sparse", &o.Sparse}, {"optimizer.dense", &o.Dense}} {
		for _, p := range optim.Parameters(side.c) {
			if p.Default != "0" {
				refuse(side.path+"."+side.c.Kind+"."+p.Key, p.Value == 0, p.Default, "")
			}
		}
	}
}

func (c *checker) checkOptimizers() {
	o := &c.s.Optimizer
	c.checkOptimizer("optimizer.sparse", &o.Sparse)
	c.checkOptimizer("optimizer.dense", &o.Dense)
	for _, table := range slices.Sorted(maps.Keys(o.Tables)) {
		choice, path := o.Tables[table], "optimizer.tables."+table
		c.tableExists(path, table)
		c.checkOptimizer(path, &choice)
	}
	if n := o.ClipNorm; !(n >= 0 && n <= 1e12) {
		c.addProblem("optimizer.clip_norm", "give a positive number such as 10, or leave it out", "clip_norm must not be %s", numtext.Exact(n))
	}
	if a := o.Average; a != nil && !(a.Decay > 0 && a.Decay < 1) {
		c.addProblem("optimizer.average.decay", "write a number such as 0.999", "decay must lie between 0 and 1, not %s", numtext.Exact(a.Decay))
	}
}

func (c *checker) checkOptimizer(path string, o *tidemill.OptimizerChoice) {
	keys, known := optim.Keys(o.Kind)
	if !known {
		c.addProblem(path, suggestValidName(o.Kind, optim.Kinds()), "unknown optimizer %q", o.Kind)
		return
	}
	path += "." + o.Kind
	for _, p := range optim.Parameters(o) {
		at := path + "." + p.Key
		switch {
		case p.Value == 0:
		case !slices.Contains(keys, p.Key):
			c.addProblem(at, "its parameters are "+strings.Join(keys, ", "), "%s has no %s", o.Kind, p.Key)
		case !(p.Value >= p.Lo && p.Value <= p.Hi):
			c.addProblem(at, "the default is "+p.Default, "%s must be %s to %s, not %s", p.Key, numtext.Exact(p.Lo), numtext.Exact(p.Hi), numtext.Exact(p.Value))
		}
	}
	if o.Kind == tidemill.FTRL && o.LR != 0 && o.Alpha != 0 && o.LR != o.Alpha {
		c.addProblem(path+".lr", "give alpha alone", "lr and alpha are the same thing for ftrl")
	}
	if o.Schedule != nil {
		c.checkLearningRateSchedule(path+".schedule", o.Schedule)
	}
}

func (c *checker) checkLearningRateSchedule(path string, s *tidemill.Schedule) {
	names := optim.Schedules()
	if s.Kind == "" {
		c.addProblem(path+".kind", "use one of "+strings.Join(names, ", "), "the schedule has no kind")
		return
	}
	if !slices.Contains(names, s.Kind) {
		c.addProblem(path+".kind", suggestValidName(s.Kind, names), "unknown schedule %q", s.Kind)
		return
	}
	c.requireAtLeast(path+".warmup", s.Warmup, 0)
	if s.Kind == optim.Warmup && s.Warmup == 0 {
		c.addProblem(path+".warmup", "give a number of examples", "a warmup schedule needs warmup")
	}
	switch {
	case s.Kind == optim.Points && !optim.ArePointsValid(s.Points):
		c.addProblem(path+".points", optim.PointsAdvice, "the schedule's points are invalid")
	case s.Kind != optim.Points && s.Points != nil:
		c.addProblem(path+".points", "leave them out", "points have no meaning for schedule %s", s.Kind)
	}
	decays := s.Kind != optim.Constant && s.Kind != optim.Warmup && s.Kind != optim.Points
	if decays {
		c.requireAtLeast(path+".over", s.Over, 1)
	} else if s.Over != 0 {
		c.addProblem(path+".over", "leave it out", "over has no meaning for schedule %s", s.Kind)
	}
	switch {
	case s.Kind == optim.Exponential && !(s.Factor > 0 && s.Factor <= 1):
		c.addProblem(path+".factor", "give the factor per period, e.g. 0.5", "factor must be above 0 and at most 1, not %s", numtext.Exact(s.Factor))
	case s.Kind == optim.Cosine && !(s.Factor >= 0 && s.Factor <= 1):
		c.addProblem(path+".factor", "give the final fraction, e.g. 0.1", "factor must be 0 to 1, not %s", numtext.Exact(s.Factor))
	case s.Kind != optim.Exponential && s.Kind != optim.Cosine && s.Factor != 0:
		c.addProblem(path+".factor", "leave it out", "factor has no meaning for schedule %s", s.Kind)
	}
}
