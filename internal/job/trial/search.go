package trial

import (
	"context"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"
)

// A Model is a candidate on a sample.
type Model struct {
	// Stages train and score it on more and more of the sample. They are called in order, each at most once.
	Stages []func(context.Context) (*Scores, error)
	// Numbers returns its numeric inputs by name, each for the rows that the first stage scores, and the names of its other inputs with
	// nil. Numbers may be nil; the candidate then skips the screen.
	Numbers func(context.Context) (map[string][]float64, error)
}

// Known returns the Model of a candidate that has been scored already.
func Known(s *Scores) Model {
	return Model{Stages: []func(context.Context) (*Scores, error){func(context.Context) (*Scores, error) { return s, nil }}}
}

// A Search improves a choice step by step. T describes a choice.
type Search[T any] struct {
	prior       Prior
	model       func(T) Model
	first, best *entrant[T]
}

// An entrant is a choice with the results of its trial so far.
type entrant[T any] struct {
	Model
	choice  T
	scores  []*Scores // by stage
	numbers map[string][]float64
}

// NewSearch returns a search that begins with a choice. The Models of all choices must score the same rows.
func NewSearch[T any](start T, prior Prior, model func(T) Model) *Search[T] {
	e := &entrant[T]{Model: model(start), choice: start}
	return &Search[T]{prior: prior, model: model, first: e, best: e}
}

// Best returns the present choice.
func (s *Search[T]) Best() T { return s.best.choice }

// Gain returns the share by which the present choice has a lower loss than the first.
func (s *Search[T]) Gain() float64 {
	if s.best == s.first {
		return 0
	}
	return Compare(s.first.last(), s.best.last()).Share
}

// Scores returns the scores of the present choice in the last stage that it has run. It returns nil before the first trial.
func (s *Search[T]) Scores() *Scores { return s.best.last() }

// Try tries alternatives to the present choice. It takes each that is significantly better than the best one before it.
func (s *Search[T]) Try(ctx context.Context, choices ...T) error {
	var left []*entrant[T]
	for _, c := range choices {
		left = append(left, &entrant[T]{Model: s.model(c), choice: c})
	}
	left, err := s.screen(ctx, left)
	for stage := 0; stage < len(s.best.Stages) && len(left) > 0 && err == nil; stage++ {
		var steps []func(context.Context) error
		for _, e := range append(slices.Clip(left), s.best) {
			steps = append(steps, e.scoring(stage))
		}
		if err = inParallel(ctx, steps); err == nil && stage < len(s.best.Stages)-1 {
			left = slices.DeleteFunc(left, func(e *entrant[T]) bool { return !Compare(s.best.scores[stage], e.last()).isPromising(s.prior) })
		}
	}
	if err != nil {
		return err
	}
	for _, e := range left {
		if Compare(s.best.last(), e.last()).IsSignificant(s.prior) {
			s.best = e
		}
	}
	return nil
}

// screen removes the entrants whose new inputs explain none of the present model's errors.
func (s *Search[T]) screen(ctx context.Context, all []*entrant[T]) ([]*entrant[T], error) {
	if s.best.Numbers == nil || len(all) == 0 {
		return all, nil
	}
	steps := []func(context.Context) error{s.best.scoring(0), s.best.readNumbers}
	for _, e := range all {
		steps = append(steps, e.readNumbers)
	}
	if err := inParallel(ctx, steps); err != nil {
		return nil, err
	}
	counted := s.best.scores[0].counted()
	return slices.DeleteFunc(all, func(e *entrant[T]) bool {
		r := &Ranker{Scores: counted}
		for name, values := range e.numbers {
			if _, isOld := s.best.numbers[name]; !isOld && values == nil {
				return false // a category has no order to screen
			} else if !isOld {
				r.Add(values)
			}
		}
		return len(r.regressorsByColumn) > 0 && !r.explainsErrors()
	}), nil
}

// scoring returns a step that runs a stage, unless it has been run.
func (e *entrant[T]) scoring(stage int) func(context.Context) error {
	return func(ctx context.Context) error {
		if stage < len(e.scores) {
			return nil
		}
		scores, err := e.Stages[stage](ctx)
		e.scores = append(e.scores, scores)
		return err
	}
}

func (e *entrant[T]) readNumbers(ctx context.Context) (err error) {
	if e.numbers == nil {
		e.numbers, err = e.Numbers(ctx)
	}
	return err
}

func (e *entrant[T]) last() *Scores {
	if len(e.scores) == 0 {
		return nil
	}
	return e.scores[len(e.scores)-1]
}

// inParallel runs steps on all processors.
func inParallel(ctx context.Context, steps []func(context.Context) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(runtime.GOMAXPROCS(0))
	for _, step := range steps {
		g.Go(func() error { return step(ctx) })
	}
	return g.Wait()
}
