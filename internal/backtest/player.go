package backtest

import (
	"context"
	"math"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/predict"
	"github.com/tidemill/tidemill/internal/windowed"
	"github.com/tidemill/tidemill/judge/gate"
)

// A player replays the history for one contender. Its rows are numbered as in its queue.
type player struct {
	*entry
	r       *replay
	plan    *feature.Plan
	windows *windowed.Plan // nil if the job has none
	pages   *windowed.Pages
	learner *learner       // nil for a model file
	fixed   *predict.Model // the model of a contender that is a model file
	updates bool           // replicas get live updates
	q       queue
	judge   judge
	pace    pace

	caught    bool  // the backlog is learned
	stuck     bool  // the gate has found the labels stuck, and no version has been made since they changed again
	copied    int64 // the rows that the last copy of the model was trained on
	learned   int64 // rows that the gate and the trainer have seen
	predicted int64 // the first row that was predicted
	tenths    int64 // the number of tenths of the backlog that have a version
	// now is the time of the row that is predicted next, and its rank. The others are the times of the last update and the last version.
	now, rank, updatedAt, versionAt int64

	out       answers
	skipped   map[string]int64 // rows between the bounds that the job cannot use, by cause
	takeovers []Takeover
	changes   int64 // all takeovers, also those beyond mostTakeovers

	in            engine.Inputs
	newest, other outputs
	probe         probe // the last one, until its labels arrive
}

// answers has a player's usable rows of one chunk.
type answers struct {
	ranks           []int64
	labels, weights []float32
	scored          []answer // for the last of them, from replay.from on
}

// An answer has the losses on one row, in the unit of the result.
type answer struct {
	served, ungated float64
	by              int // byConstant, byAnchor or byNewest
}

// The predictors that can serve.
const (
	byConstant = iota
	byAnchor
	byNewest
)

const (
	// mostPages bounds the pages of windows, as in a node's judge.
	mostPages = 1 << 26
	// mostTakeovers bounds the takeovers that a result lists.
	mostTakeovers = 200
	// As with marked versions, the gate ignores the answers of a model that has learned less than 1/maxGrowth of the rows before them.
	maxGrowth = 4
	// fileRound is the number of labels that the gate of a model file gets at a time, once it has seen many.
	fileRound = 256
)

func newPlayer(ctx context.Context, r *replay, e *entry, store *blob.Bucket) (_ *player, err error) {
	p := &player{entry: e, r: r, skipped: map[string]int64{}, pace: pace{step: max(1, r.cfg.Step), fixed: r.cfg.Step > 0}, predicted: math.MaxInt64}
	if p.plan, p.windows, err = model.Plans(e.spec, r.schema); err != nil {
		return nil, err
	}
	schema := r.schema
	if p.windows != nil {
		schema, p.pages = p.windows.Schema(), p.windows.Pages(mostPages)
	}
	if e.file != nil {
		p.fixed, err = predict.Load(e.file)
	} else {
		p.learner, err = newLearner(ctx, e.spec, schema, store)
		p.updates, p.pace.exact = delta.Wanted(&e.spec.Gate), e.spec.Architecture.Kind == tidemill.Auto && r.until-r.from <= exactRows
	}
	if err != nil {
		return nil, err
	}
	loss := engine.Loss(e.spec)
	p.judge = judge{q: &p.q, constant: newConstant(e.spec, loss), versions: map[int64]*version{}, decided: p.decided}
	if p.learner != nil {
		p.judge.delay = e.spec.Label.Delay
	}
	if e.spec.Gate.Mode != tidemill.GateOff {
		cfg := gate.Config{Model: e.spec.Model, Partitions: 1, Gate: e.spec.Gate, Delay: p.judge.delay}
		p.judge.line, err = gate.NewLine(cfg, loss == engine.LossLogistic || loss == engine.LossSoftmax, nil)
	}
	return p, err
}

func (p *player) close() {
	if p.learner != nil {
		p.learner.model.Close()
	} else {
		p.fixed.Close()
	}
}

// play takes the next rows of the history, and leaves the answers in p.out.
func (p *player) play(ctx context.Context, c *chunk) error {
	if p.q.drop(p.learned - compareRows); p.caught && p.r.delay.Forever {
		p.q.drop(p.q.end)
	}
	if err := p.add(c); err != nil {
		return err
	}
	if span := c.times[len(c.times)-1] - c.times[0]; span > 0 && p.r.history.column() != "" {
		p.pace.least = int64(len(c.times)) * p.spec.Train.Linger.Milliseconds() / span
	}
	if p.now, p.rank = c.times[0], c.first; !p.caught {
		if err := p.learnBacklog(ctx, c.end() >= p.r.backlog); err != nil {
			return err
		}
	}
	for row := p.q.before(max(p.r.from, c.first)); row < p.q.end; {
		if err := ctx.Err(); err != nil {
			return err
		}
		p.predicted, p.rank = min(p.predicted, row), p.q.rank(row)
		p.now = c.times[p.rank-c.first]
		next, err := p.advance(ctx, c, row)
		if err != nil {
			return err
		}
		row = next
	}
	return nil
}

// add computes the windows of a chunk, and appends its usable rows to the queue.
func (p *player) add(c *chunk) (err error) {
	rows, ranks := c.rows, p.out.ranks[:0]
	for rank := c.first; rank < c.end(); rank++ {
		ranks = append(ranks, rank)
	}
	drop := func(bad []feature.BadRow) {
		for _, b := range bad {
			if ranks[b.Row] >= p.r.from {
				p.skipped[b.Cause]++
			}
			ranks[b.Row] = -1
		}
		rows, ranks = feature.Drop(rows, bad), slices.DeleteFunc(ranks, func(rank int64) bool { return rank < 0 })
	}
	if p.windows != nil { // as in a worker: rows without a label count in the windows, and rows that fail the job's condition do not
		drop(p.plan.Excluded(rows))
		drop(p.windows.Check(rows))
		if rows, err = p.windows.Batch(p.pages, rows); err != nil {
			return err
		}
		if p.spec.Time.Column == p.r.history.column() {
			p.pages.Expire(c.times[len(c.times)-1])
		}
	}
	drop(p.plan.Check(rows, true))
	if err := p.plan.Labels(&p.in, rows); err != nil {
		return err
	}
	first, times := p.q.end, make([]int64, len(ranks))
	for i, rank := range ranks {
		times[i] = c.times[rank-c.first]
	}
	p.q.add(rows, ranks, times, p.in.Labels[:len(ranks)], p.in.Weights)
	p.out = answers{ranks, p.q.span(p.q.labels, first, p.q.end), p.q.span(p.q.weights, first, p.q.end), p.out.scored[:0]}
	return nil
}

// roundAt returns the most rows of the next round.
func (p *player) roundAt() int64 {
	if p.learner == nil {
		return min(fileRound, 1+p.learned/64)
	}
	return p.learner.roundAt(p.learned)
}

// learnBacklog trains on the rows of the backlog in full rounds, and makes a version after each tenth. complete says that the queue has
// the last of these rows.
func (p *player) learnBacklog(ctx context.Context, complete bool) error {
	for end := p.q.before(p.r.backlog); p.learned < end; {
		next := min(end, p.learned+p.roundAt())
		last := next == end
		if last && !complete {
			return nil
		}
		if err := p.learn(ctx, next, last && p.r.delay.Forever); err != nil {
			return err
		}
		if tenths := 10 * (p.q.rank(next-1) + 1) / p.r.backlog; tenths > p.tenths && p.judge.line != nil || last {
			if err := p.makeVersion(last); err != nil {
				return err
			}
			p.tenths = tenths
		}
	}
	if p.caught = complete; complete && p.r.delay.Forever && p.judge.line != nil {
		return p.judge.step(gate.End{})
	}
	return nil
}

// advance learns the labels that are due when a row is predicted, and predicts the rows up to the next update. It returns the row after them.
func (p *player) advance(ctx context.Context, c *chunk, row int64) (next int64, err error) {
	if p.r.delay.Forever {
		return p.q.end, p.predict(row, p.q.end)
	}
	if p.due(c, row, p.step()) {
		if err := p.update(ctx, p.q.before(c.known[p.rank-c.first])); err != nil {
			return 0, err
		}
	}
	next = row + 1
	for step := p.step(); next < p.q.end && !p.due(c, next, step); {
		next++
	}
	return next, p.predict(row, next)
}

// step returns the number of labels that the next update waits for.
func (p *player) step() int64 {
	if !p.updates && !p.pace.fixed {
		return p.roundAt()
	}
	return p.pace.next(p.roundAt())
}

// due reports whether step new labels have arrived when a row is predicted, and serve.every allows an update.
func (p *player) due(c *chunk, row, step int64) bool {
	i, last := p.q.rank(row)-c.first, p.learned+step-1
	if every := p.spec.Serve.Every.Milliseconds(); every > 0 && p.pace.updates > 0 && p.r.history.column() != "" && c.times[i] < p.updatedAt+every {
		return false
	}
	return last < row && p.q.rank(last) < c.known[i]
}

// update learns the rows below known, and probes the rows after them if the pace asks for it.
func (p *player) update(ctx context.Context, known int64) error {
	o, step, most := &p.probe, p.step(), order.RoundRows(&p.spec.Train)
	if o.first < o.next && o.next <= known {
		p.pace.probed(&p.spec.Label, o, p.q.span(p.q.labels, o.first, o.next), most)
	}
	if o.first, o.next, o.step = known, known, step; p.updates {
		o.next = min(p.q.end, known+p.pace.probeRows(step, most))
	}
	if err := p.q.evaluate(&o.stale, p.learner, o.first, o.next); err != nil {
		return err
	}
	p.pace.updates, p.pace.labels, p.updatedAt = p.pace.updates+1, p.pace.labels+known-p.learned, p.now
	for p.learned < known {
		if err := p.learn(ctx, min(known, p.learned+p.roundAt()), false); err != nil {
			return err
		}
		if err := p.offerIfDue(); err != nil {
			return err
		}
	}
	return p.q.evaluate(&o.fresh, p.learner, o.first, o.next)
}

// updated reports whether the head of the line has live updates. They stop while the gate rejects new versions.
func (p *player) updated() bool { return p.updates && p.judge.newest() == p.judge.made && !p.stuck }

// learn passes the rows up to next to the gate and to the trainer, as one round. last says that the job ends with them.
func (p *player) learn(ctx context.Context, next int64, last bool) (err error) {
	first, updated := p.learned, p.caught && p.updated()
	var losses []float32
	switch {
	case p.judge.line == nil:
	case (p.learner == nil || updated && p.r.delay.IsZero()) && !math.IsNaN(float64(p.q.span(p.q.answered, first, next)[0])):
		// The state has not changed since the rows were predicted.
		losses = p.q.span(p.q.answered, first, next)
	case updated && !p.learner.trainsAsItServes():
		if err := p.q.evaluate(&p.other, p.learner, first, next); err != nil {
			return err
		}
		losses = p.other.losses
	}
	if p.learned = next; p.learner != nil {
		trained, err := p.learner.learn(ctx, &p.q, first, next, last)
		if err != nil {
			return err
		}
		if p.pace.observe(&p.spec.Label, trained); updated && losses == nil {
			if losses = trained; int64(len(trained)) < next-first { // some rows were put aside, so the newest version is scored instead
				losses, updated = nil, false
			}
		}
	}
	if err := p.judge.count(first, next, p.caught, losses, updated); err != nil {
		return err
	}
	switch {
	case p.judge.line == nil || gate.Lag(p.judge.delay) == 0 || p.judge.newest() == 0:
		return nil
	case first >= p.predicted && p.atOwnDelay():
		return p.judge.countAnswered(first, next)
	case p.caught || p.q.rank(first) >= p.r.backlog/2: // the newest rows of a backlog decide
		return p.judge.countMarked(first, next, p.caught)
	}
	return nil
}

// atOwnDelay reports whether labels arrive as late as the job's label.delay says. A label join also waits for time.max_out_of_order.
func (p *player) atOwnDelay() bool {
	own, delay := p.spec.Label.Delay, p.r.delay
	return own == delay || p.r.join != nil && own.Time > 0 && own.Time+p.spec.Time.MaxOutOfOrder == delay.Time
}
