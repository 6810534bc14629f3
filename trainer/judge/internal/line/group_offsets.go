package line

import (
	"slices"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// A column that only training has, such as the position on a page, explains part of the labels, and none of that helps a client. So
// every model predicts without it, and then gets the column's effect for free: one offset for each of its values.

const (
	// maxGroups is the number of values that get an offset of their own. Further values share one.
	maxGroups = 32
	// offsetMemory is the weight of a group's rows at which its sums are halved.
	offsetMemory = 200_000
	// priorEvents is added to both sides of an odds ratio, so that a group without positives has one.
	priorEvents = 0.5
)

// groupOffsets holds one model's offsets, by the value of the group. They are in memory only, because they are estimated within a few
// batches. The zero value is ready to use.
type groupOffsets struct {
	groups   map[string]*offsetSums
	others   offsetSums
	isSigned bool // a label of a regression has been negative
}

// offsetSums holds the sums that give a group's offsets, with one element per output. In a regression they sum the labels and the
// predictions. Otherwise they sum y·(1−p) and (1−y)·p, whose ratio is Mantel and Haenszel's estimate of the odds ratio.
type offsetSums struct {
	weight              float64
	observed, predicted []float64
}

// sums returns the sums of a group, for the given number of outputs.
func (o *groupOffsets) sums(group string, outputs int) *offsetSums {
	s := o.groups[group]
	switch {
	case s != nil:
	case len(o.groups) == maxGroups:
		s = &o.others
	default:
		if o.groups == nil {
			o.groups = map[string]*offsetSums{}
		}
		s = new(offsetSums)
		o.groups[group] = s
	}
	if len(s.observed) != outputs { // the group is new, or the job has added a class
		*s = offsetSums{observed: make([]float64, outputs), predicted: make([]float64, outputs)}
	}
	return s
}

// apply learns from a batch, and returns its predictions with the offsets. The batch counts first, so that no model pays for the time
// in which its offsets are learned. The group exact, if not nil, gets no offset: the model must be calibrated on it.
func (o *groupOffsets) apply(job *tidemill.Spec, predictions []float32, groups []string, exact *string, labels, weights []float32) []float32 {
	outputs, isRegression := len(predictions)/len(labels), job.Label.Type == tidemill.Regression
	for i, y := range labels {
		weight := 1.0
		if len(weights) > 0 {
			weight = float64(weights[i])
		}
		o.isSigned = o.isSigned || y < 0
		o.sums(groups[i], outputs).add(predictions[i*outputs:(i+1)*outputs], float64(y), weight, isRegression)
	}
	out := slices.Clone(predictions)
	for i, group := range groups {
		switch s, row := o.sums(group, outputs), out[i*outputs:(i+1)*outputs]; {
		case s.weight == 0 || (exact != nil && group == *exact):
		case !isRegression:
			s.scaleOdds(row)
		case o.isSigned || s.predicted[0] <= 0 || s.observed[0] <= 0:
			row[0] += float32((s.observed[0] - s.predicted[0]) / s.weight)
		default:
			row[0] *= float32(s.observed[0] / s.predicted[0])
		}
	}
	return out
}

func (s *offsetSums) add(prediction []float32, label, weight float64, isRegression bool) {
	if s.weight += weight; s.weight > offsetMemory {
		s.weight /= 2
		for k := range s.observed {
			s.observed[k], s.predicted[k] = s.observed[k]/2, s.predicted[k]/2
		}
	}
	for k := range prediction {
		p, y := float64(prediction[k]), label
		if isRegression {
			s.observed[k], s.predicted[k] = s.observed[k]+weight*y, s.predicted[k]+weight*p
			continue
		}
		if len(prediction) > 1 {
			y = 0
			if int(label) == k {
				y = 1
			}
		}
		s.observed[k], s.predicted[k] = s.observed[k]+weight*y*(1-p), s.predicted[k]+weight*(1-y)*p
	}
}

// scaleOdds multiplies the odds of each probability by the group's odds ratio. Those of several classes then sum to 1 again.
func (s *offsetSums) scaleOdds(probabilities []float32) {
	var total float32
	for k, p := range probabilities {
		odds := float64(p) * (s.observed[k] + priorEvents) / (s.predicted[k] + priorEvents)
		probabilities[k] = float32(odds / (odds + 1 - float64(p)))
		total += probabilities[k]
	}
	for k := 0; len(probabilities) > 1 && k < len(probabilities); k++ {
		probabilities[k] /= total
	}
}

// contestOffsets holds the offsets of the entrants of a contest. The zero contender is the baseline.
type contestOffsets struct {
	entrants []contender
	columns  []string
	byKey    map[contender]*groupOffsets
}

// restartUnlessSame drops all offsets if an entrant has joined or the columns have changed, so that all have learned from the same rows.
func (c *contestOffsets) restartUnlessSame(entrants []contender, columns []string) {
	isNew := func(key contender) bool { return !slices.Contains(c.entrants, key) }
	if c.byKey == nil || slices.ContainsFunc(entrants, isNew) || !slices.Equal(columns, c.columns) {
		*c = contestOffsets{entrants: entrants, columns: columns, byKey: map[contender]*groupOffsets{}}
	}
}

func (c *contestOffsets) of(key contender) *groupOffsets {
	if c.byKey[key] == nil {
		c.byKey[key] = new(groupOffsets)
	}
	return c.byKey[key]
}

// baselineLossesWithOffsets returns the losses of a constant baseline that has one offset per group.
func (p *Driver) baselineLossesWithOffsets(o *groupOffsets, baseline *predict.ConstantBaseline, groups []string, labels, weights []float32) []float32 {
	losses := make([]float32, len(labels))
	engine.PredictionLosses(losses, &p.rows.Spec, o.apply(&p.rows.Spec, slices.Repeat(baseline.Values(), len(labels)), groups, nil, labels, weights), labels)
	return losses
}

// lineOffsets holds the offsets for one kind of scoring of the job's own versions.
type lineOffsets struct {
	baseline groupOffsets
	level    groupOffsets // has one group, and calibrates the served predictions without changing their order
}

// discountTrainingOnlyColumns returns the baseline's losses with the effect of the job's columns that only training has, so that the
// job's versions gain nothing on it by knowing them. It returns plain if the job has no such column.
func (p *Driver) discountTrainingOnlyColumns(o *lineOffsets, baseline *predict.ConstantBaseline, rec arrow.RecordBatch, labels, weights, plain []float32) ([]float32, error) {
	groups, err := p.rows.Groups(rec, feature.TrainingOnlyColumns(&p.rows.Spec))
	if len(groups) == 0 {
		return plain, err
	}
	return p.baselineLossesWithOffsets(&o.baseline, baseline, groups, labels, weights), nil
}

// rankedLosses returns gate.Answers.Ranked for a model. rec may be nil.
func (p *Driver) rankedLosses(o *lineOffsets, s *predict.Scorer, rec arrow.RecordBatch, labels, weights []float32) []float32 {
	if rec == nil || !p.cfg.Gate.Binary || len(labels) == 0 || feature.TrainingOnlyColumns(s.Model().Spec()) == nil {
		return nil
	}
	served := servedPredictionsOrNil(p.rows, s, rec)
	if served == nil {
		return nil
	}
	losses := make([]float32, len(labels))
	engine.PredictionLosses(losses, &p.rows.Spec, o.level.apply(&p.rows.Spec, served, make([]string, len(labels)), nil, labels, weights), labels)
	return losses
}

// answersOf returns what the gate's figures need to know about the predictions for rows with these labels.
func (p *Driver) answersOf(predictions, ranked, labels []float32) gate.Answers {
	a, label := gate.Answers{Ranked: ranked}, &p.rows.Spec.Label
	if p.rows.Spec.Architecture.GraphLoss != nil { // its outputs need not estimate the label
		return a
	}
	if len(predictions) == len(labels) {
		a.Predicted = predictions
	}
	outputs := max(1, len(label.Classes))
	if label.Type == tidemill.Regression || !task.Label.In(&p.rows.Spec) || len(predictions) != outputs*len(labels) {
		return a
	}
	a.Hits = make([]float32, len(labels))
	for i, y := range labels {
		if progress.NewOutcome(label.Type, predictions[i*outputs:][:outputs], y, 0).Correct {
			a.Hits[i] = 1
		}
	}
	return a
}
