package line

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// This file scores the models of different sources as clients would meet them (gate.Contest): a job by its version of one label delay
// ago, and every model without the columns that only training has.
//
// # Contests
//
// At the label delay, each job answers a row with its newest mark that is 7/8 of a delay older. A rival's marks are those of its own gate,
// which keeps their files, so a restart loses none.
//
// A column that only training has is replaced by its served value. Each contender and the baseline then get one offset per value
// (group_offsets.go): an odds ratio, or for a regression a factor or a difference. A model that declares the column gets none at the served
// value, so it must be calibrated there.
//
// Rejected:
//   - Offsets on top of the logged value. A model could still gain from crosses with the column, which no client gets.
//   - Learning the offsets by gradient, after each row. The model with the larger offsets loses while they are learned, and an import is
//     rejected for that.
//
// Limits. A single model counts as it is, also in the first delay after its training. 32 values get offsets, and the others share one.
// Offsets also correct the overall calibration of a contender without the column. Windows over the column keep the logged values, and so do
// backtests, prove: not_worse and harm.

// An entrant is a model, or a job's sequence of versions, that is scored on a batch.
type entrant struct {
	key    contender
	scorer *predict.Scorer // the newest version that was not trained on the rows
	// The versions in marks stand for a job at the label delay, and load loads one. marks is empty for a single model.
	marks []gate.Mark
	load  func(ctx context.Context, version int64) (*predict.Scorer, error)
	// newest holds the predictions of the job's newest state, if they differ from those of scorer.
	newest []float32
}

// contest holds what the entrants on one batch share.
type contest struct {
	in        *scoringInputs
	labels    []float32
	weights   []float32
	positions []int64  // as for gate.Line.Marked; nil without a label delay
	columns   []string // the columns that only training has, of all entrants
	groups    []string // each row's values in these columns
	answers   map[contender][]float32
}

// scoreContenders fills in the losses of imports and rivals, and the Contest if it differs from the plain losses. It adds the
// predictions to answers, which has those of the job's newest state. own is the job's stored version that answers the rows.
func (p *Driver) scoreContenders(ctx context.Context, in *scoringInputs, own *predict.Scorer, e *gate.Answered, answers map[contender][]float32) error {
	others, anchor := p.otherEntrants(in, e)
	if len(others) == 0 {
		return nil
	}
	job := entrant{key: contender{job: p.rows.Job}, scorer: own, marks: p.line.Marks(), load: p.scorerForLabelDelay}
	if p.newestServes() {
		job.newest = answers[job.key]
	}
	c, err := p.newContest(in, e, own, append(others, job), answers)
	if err != nil {
		return err
	}

	e.Challengers, e.Rivals = map[int64][]float32{}, map[string][]float32{}
	var kept []float32
	for i := range others {
		x := &others[i]
		if i == anchor && c.isPlain() && x.key.job == "" {
			continue
		}
		losses, err := p.contestLosses(ctx, c, x)
		if err != nil {
			return err
		}
		if i == anchor {
			kept = losses
		}
		if x.key.job == "" {
			e.Challengers[x.key.version] = losses
		} else {
			e.Rivals[x.key.job] = losses
		}
	}
	if c.isPlain() {
		return nil
	}

	e.Contest = &gate.Contest{Prior: e.Prior, Kept: kept}
	if e.Contest.Newest, err = p.contestLosses(ctx, c, &job); err != nil {
		return err
	}
	if c.groups != nil {
		e.Contest.Prior = p.baselineLossesWithOffsets(p.offsets.of(contender{}), p.rows.Baseline, c.groups, c.labels, c.weights)
	}
	if anchor >= 0 && c.groups == nil && others[anchor].key.job != "" { // the served loss of a rival is that at the label delay too
		e.Kept = withLateLosses(e.Kept, kept)
	}
	return nil
}

// isPlain reports whether the losses of the contest equal those of the newest versions on the rows as they are.
func (c *contest) isPlain() bool { return c.positions == nil && c.groups == nil }

// withLateLosses returns the losses in late, and those in plain for the rows that were not compared.
func withLateLosses(plain, late []float32) []float32 {
	out := slices.Clone(plain)
	for i, loss := range late {
		if loss != gate.NotCompared {
			out[i] = loss
		}
	}
	return out
}

// otherEntrants returns the challengers that were not trained on a batch, and the anchor if it is compared with other sources. anchor is
// the index of its entrant, or -1. A rival stands for its own copy.
func (p *Driver) otherEntrants(in *scoringInputs, e *gate.Answered) (all []entrant, anchor int) {
	if e.Live {
		for _, c := range p.line.Challengers() {
			if s := p.models.Scorer(c.Version); s != nil && in.Range.First >= rows.PartitionOffsetInCut(c.Cut, in.Partition) {
				all = append(all, entrant{key: contender{version: c.Version}, scorer: s})
			}
		}
		for _, rv := range p.rivals {
			if rv.scorer != nil {
				load := func(ctx context.Context, version int64) (*predict.Scorer, error) {
					return p.markedVersionOfRival(ctx, rv, version)
				}
				all = append(all, entrant{key: contender{job: rv.name}, scorer: rv.scorer, marks: rv.marks, load: load})
			}
		}
	}
	s := p.models.Scorer(p.line.Anchor().Version)
	isChallenged := len(all) > 0 && p.line.Frozen()
	if s == nil || e.Kept == nil || (!isChallenged && !p.line.AnchorIsOutside()) {
		return all, -1
	}
	v := s.Model().Version()
	if at := slices.IndexFunc(all, func(x entrant) bool { return v.CopyOf != 0 && x.key.job == v.Job }); at >= 0 {
		return all, at
	}
	return append(all, entrant{key: contender{version: v.Number}, scorer: s}), len(all)
}

// newContest prepares the contest of some entrants on a batch.
func (p *Driver) newContest(in *scoringInputs, e *gate.Answered, own *predict.Scorer, all []entrant, answers map[contender][]float32) (_ *contest, err error) {
	c := &contest{in: in, labels: e.Labels, weights: e.Weights, answers: answers}
	var keys []contender
	for _, x := range all {
		keys, c.columns = append(keys, x.key), append(c.columns, feature.TrainingOnlyColumns(x.scorer.Model().Spec())...)
	}
	slices.Sort(c.columns)
	c.columns = slices.Compact(c.columns)
	p.offsets.restartUnlessSame(keys, c.columns)
	if slices.ContainsFunc(all, func(x entrant) bool { return len(x.marks) > 0 }) {
		position := p.livePosition(in.Partition)
		if !e.Live {
			cut := own.Model().Version().Cut
			first := rows.PartitionOffsetInCut(cut, in.Partition)
			position = func(offset int64) int64 { return cut.Rows() + (offset-first)*int64(p.rows.Parts) }
		}
		c.positions = p.positionsOfRows(in.Batch, position)
	}
	c.groups, err = p.rows.Groups(in.Rows, c.columns)
	return c, err
}

// contestLosses returns an entrant's losses, or nil if it cannot use the rows. It adds the predictions of a job to c.answers.
func (p *Driver) contestLosses(ctx context.Context, c *contest, x *entrant) ([]float32, error) {
	if c.isPlain() {
		if x.key.job != "" {
			c.answers[x.key] = c.in.predict(x.scorer)
		}
		return c.in.losses(x.scorer)
	}
	predictions, compared, err := p.predictAtLabelDelay(ctx, c, x)
	if predictions == nil {
		return nil, err
	}
	if c.groups != nil {
		c.answers[x.key.ranking()] = predictions
		predictions = p.offsets.of(x.key).apply(&p.rows.Spec, predictions, c.groups, p.servedGroup(c, x.scorer), c.labels, c.weights)
	}
	c.answers[x.key] = predictions
	losses := make([]float32, len(c.labels))
	if p.rows.Spec.Architecture.GraphLoss != nil { // see servedPredictionsOrNil
		copy(losses, predictions)
	} else {
		engine.PredictionLosses(losses, &p.rows.Spec, predictions, c.labels)
	}
	for i, ok := range compared {
		if !ok {
			losses[i] = gate.NotCompared
		}
	}
	return losses, nil
}

// predictAtLabelDelay returns an entrant's predictions, or nil if it cannot use the rows. compared is false for a row that a job has no
// version for; the prediction is then that of its newest one. It is nil if all rows are compared.
func (p *Driver) predictAtLabelDelay(ctx context.Context, c *contest, x *entrant) (predictions []float32, compared []bool, err error) {
	if predictions = slices.Clone(x.newest); predictions == nil {
		predictions = c.in.predict(x.scorer)
	}
	if predictions == nil || len(x.marks) == 0 {
		return predictions, nil, nil
	}
	compared, versions := make([]bool, len(c.labels)), make([]int64, len(c.labels))
	for i, at := range c.positions {
		if versions[i], compared[i] = gate.VersionForContest(x.marks, gate.Lag(p.cfg.Gate.Delay), c.in.Partition, c.in.Offset(i), at); compared[i] {
			versions[i] = 0
		}
	}
	width := len(predictions) / len(c.labels)
	for _, version := range slices.Compact(slices.Sorted(slices.Values(versions))) {
		if version == 0 {
			continue
		}
		s, err := x.load(ctx, version)
		if err != nil {
			return nil, nil, err
		}
		if s == nil {
			continue
		}
		late := c.in.predict(s)
		for i := range len(late) / width {
			if versions[i] == version {
				copy(predictions[i*width:], late[i*width:(i+1)*width])
				compared[i] = true
			}
		}
	}
	return predictions, compared, nil
}

// servedGroup returns the group of rows that have the served values of a model, or nil unless it has all columns of the contest.
func (p *Driver) servedGroup(c *contest, s *predict.Scorer) *string {
	spec := s.Model().Spec()
	if !slices.Equal(feature.TrainingOnlyColumns(spec), c.columns) {
		return nil
	}
	first := c.in.Rows.NewSlice(0, 1)
	defer first.Release()
	served, err := feature.WithServedValues(spec, first.Schema(), first, feature.ServeAlways)
	if err != nil {
		return nil
	}
	defer served.Release()
	groups, err := p.rows.Groups(served, c.columns)
	if err != nil {
		return nil
	}
	return &groups[0]
}
