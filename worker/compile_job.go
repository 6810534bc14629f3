package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/compute/foreign"
	"github.com/tidemill/tidemill/internal/model"
)

// graphTimeout limits one attempt to read a graph file. The worker's other jobs get no assignments during that time.
const graphTimeout = 5 * time.Second

// errLater means that a job cannot be compiled now, but a later attempt may succeed.
var errLater = errors.New("a file that the job needs cannot be read now")

// compileJob compiles the job of an assignment. It returns errLater if the store with the job's files is unreachable.
func (w *Worker) compileJob(ctx context.Context, a *tidemill.Assignment, schema *arrow.Schema) (*model.Model, error) {
	o := engine.Options{Profile: a.Profile, Threads: w.slots.threadsPerSlot(&a.Spec), Cores: w.cores, Gradients: true}
	if w.cfg.Graph != nil && len(a.Spec.Stored()) > 0 {
		tctx, cancel := context.WithTimeout(ctx, graphTimeout)
		defer cancel()
		var err error
		if sum := a.Spec.Architecture.Graph; sum != "" {
			o.Graph, err = w.cfg.Graph(tctx, sum)
		}
		if err == nil {
			err = foreign.CacheModelsUsedBySpec(tctx, &a.Spec, w.cfg.Graph)
		}
		switch {
		case err == nil:
		case errors.Is(err, tidemill.ErrNotFound), errors.Is(err, tidemill.ErrCorrupt), errors.Is(err, tidemill.ErrDenied), errors.Is(err, tidemill.ErrInvalid):
			return nil, err
		default:
			return nil, fmt.Errorf("%w: %w", errLater, err)
		}
	}
	return model.CompileWithOptions(&a.Spec, schema, o)
}
