package start

import (
	"context"
	"fmt"
	"os"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/scorer"
)

// ScorerCommand is the hidden subcommand that a node starts to compute predictions in a separate process.
const ScorerCommand = "scorer"

// TrialCommand is the hidden subcommand that a trainer starts to test-run a graph in a separate process.
const TrialCommand = "graph-trial"

// compileModel compiles a model with the engine that its spec names.
func compileModel(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	d, err := model.Driver(s)
	if err != nil { // the fault lies with this process, and not with the model
		return nil, fmt.Errorf("%v: %w", err, tidemill.ErrNotReady)
	}
	return d.Compile(s, shape, o)
}

// testGraphInSubprocess test-runs a job's graph in a subprocess of this program.
func testGraphInSubprocess(ctx context.Context, s *tidemill.Spec, schema, graph []byte) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	return scorer.TryGraph(ctx, program, []string{TrialCommand}, s, schema, graph)
}

// RunScorerSubprocess runs the scoring subprocess of a node. lanes is the number of connections that it inherits, and memory is
// its memory limit in bytes.
func RunScorerSubprocess(lanes int, memory int64) error {
	if lanes < 1 || lanes > 1024 {
		return tidemill.Invalid("--lanes %d", "a node starts this command by itself", lanes)
	}
	conns, err := scorer.Lanes(lanes)
	if err != nil {
		return tidemill.Invalid("%v", "a node starts this command by itself", err)
	}
	if err := scorer.Limit(memory, lanes); err != nil {
		return err
	}
	return scorer.ServeParentRequests(conns, compileModel)
}
