package trainer

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// requiredCapabilities lists the capabilities that a job requires of the members that train it.
type requiredCapabilities struct {
	engine string
	gpus   bool // GPUs may compute the job's gradients
	only   bool // only GPUs may compute the job's gradients
}

func requiredCapabilitiesOf(s *tidemill.Spec) requiredCapabilities {
	gpus, only := engine.GPUs(s)
	return requiredCapabilities{model.EngineOf(s), gpus, only}
}

// capableMembers filters the members by a job's needs. It deletes from workers those that cannot compute the job's
// gradients. It returns the parameter servers that can hold its parameters, and each member's numeric profiles that
// suit the job. A member that announces no profiles is assumed to have every engine that needs no special build.
func capableMembers(n requiredCapabilities, workers map[string]int, ps []string, profiles map[string][]string) ([]string, map[string][]string) {
	a, _ := engine.CapabilitiesOf(n.engine)
	everybody := a.Everywhere && !n.only
	fits := func(profile string) bool {
		if strings.HasPrefix(profile, tidemill.OnGPUs) {
			return n.gpus
		}
		return strings.HasPrefix(profile, n.engine+"/") && !n.only
	}
	of := make(map[string][]string, len(profiles))
	for id, all := range profiles {
		own := slices.DeleteFunc(slices.Clone(all), func(p string) bool { return !fits(p) })
		if len(own) > 0 || len(all) == 0 && everybody {
			of[id] = own
		}
	}
	without := func(id string) bool {
		_, ok := of[id]
		return !ok && (!everybody || len(profiles[id]) > 0)
	}
	holds := func(p string) bool { return p == tidemill.Holding }
	maps.DeleteFunc(workers, func(id string, _ int) bool {
		return without(id) || len(of[id]) > 0 && !slices.ContainsFunc(of[id], func(p string) bool { return !holds(p) })
	})
	return slices.DeleteFunc(slices.Clone(ps), without), of
}

// compileSpec compiles a spec of the job. It retries while the store with the spec's files is unreachable.
func (r *jobRunner) compileSpec(ctx context.Context, s *tidemill.Spec) (*model.Model, error) {
	for wait := (retry.Backoff{First: 50 * time.Millisecond, Most: 5 * time.Second}); ; wait.Wait(ctx) {
		m, err := model.CompileFromStore(ctx, r.t.cfg.Bucket, s, r.schema, engine.Options{})
		if !wire.IsTransient(err) || ctx.Err() != nil {
			r.failures.recordAttempt(stepCompile, nil)
			return m, err
		}
		r.failures.recordAttempt(stepCompile, err)
		r.log.Warn("cannot read a file of the job yet", "err", err)
	}
}
