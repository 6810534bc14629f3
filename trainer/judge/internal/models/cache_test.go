package models

import (
	"errors"
	"fmt"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// failingScorer is an engine.Isolator whose models fail with err, after a number of successful calls of Compile and Predict.
type failingScorer struct {
	successes int
	err       error
}

func (f *failingScorer) next() error {
	if f.successes--; f.successes < 0 {
		return f.err
	}
	return nil
}

func (f *failingScorer) Compile(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	m, err := predicttest.StandIn{}.Compile(s, shape, o)
	return failingModel{m, f}, errors.Join(err, f.next())
}

type failingModel struct {
	engine.Model
	scorer *failingScorer
}

func (m failingModel) NewStepper() engine.Stepper {
	s := m.Model.NewStepper()
	return &failingStepper{Stepper: s, GraphStepper: s.(engine.GraphStepper), scorer: m.scorer}
}

type failingStepper struct {
	engine.Stepper
	engine.GraphStepper
	scorer *failingScorer
	err    error
}

func (s *failingStepper) Predict(dst []float32, in *engine.Inputs, look []engine.Lookup, p *engine.Params) {
	s.Stepper.Predict(dst, in, look, p)
	s.err = s.scorer.next()
}

func (s *failingStepper) Err() error { return s.err }

// At whichever call the scorer stops being ready, the checks give an error and no finding. An engine that refuses the version
// at that call gets it rejected.
func TestAScorerThatIsNotReadySaysNothingAboutAVersion(t *testing.T) {
	files := predicttest.VersionWithOutputs(t, "m", 1)
	const plenty = 1 << 20
	healthy := &failingScorer{successes: plenty}
	if checks, m, err := LoadAndCheckVersion(files, healthy); err != nil || m == nil || checks.ParityRows == 0 {
		t.Fatalf("checks %+v, error %v", checks, err)
	}
	for successes := range plenty - healthy.successes {
		notReady := &failingScorer{successes, fmt.Errorf("the process has crashed: %w", tidemill.ErrNotReady)}
		if _, m, err := LoadAndCheckVersion(files, notReady); !errors.Is(err, tidemill.ErrNotReady) || m != nil {
			t.Errorf("not ready after %d calls: error %v", successes, err)
		}
		checks, _, err := LoadAndCheckVersion(files, &failingScorer{successes, tidemill.ErrInvalid})
		if v, _, _ := gate.Decide(tidemill.GateSpec{Mode: tidemill.GateOff}, gate.Facts{Mechanics: checks}); err != nil || v.Decision != tidemill.Rejected {
			t.Errorf("refused after %d calls: decision %s, error %v", successes, v.Decision, err)
		}
	}
}
