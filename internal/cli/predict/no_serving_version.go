package predict

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
)

// diagnoseNoServingVersion returns an error that explains why no version of a model serves, with a remedy. The error wraps
// ErrNotReady if a version is about to serve. It returns nil if the model has had a champion for some time, or the cause
// cannot be determined.
func diagnoseNoServingVersion(ctx context.Context, p *connect.Target, model string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	c, err := p.Connect()
	if err != nil {
		return nil
	}
	defer c.Close()
	versions, err := c.Versions(ctx, model, false)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	var newest *judge.VersionStatus
	for i := range versions {
		if versions[i].Serves || len(versions[i].Constant) > 0 {
			if time.Since(versions[i].Created) > loadedWithin {
				return nil
			}
			return &noServingVersionError{fmt.Sprintf("version %d of model %q was just published, and is being loaded", versions[i].Number, model), "try again in a moment", tidemill.ErrNotReady}
		}
		newest = &versions[i]
	}
	list, err := connect.CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return nil
	}
	at := slices.IndexFunc(list, func(st jobs.Status) bool { return st.Model == model })
	what := fmt.Sprintf("model %q has no version that serves", model)
	switch {
	case at >= 0 && list[at].Judging:
		return &noServingVersionError{what + " yet: the gate is evaluating the last one", fmt.Sprintf("for its status, run: tidemill versions %s", model), tidemill.ErrNotReady}
	case newest != nil && at >= 0 && !tidemill.JobOver(list[at].State) && time.Since(newest.Created) < judgedWithin:
		return &noServingVersionError{fmt.Sprintf("%s yet: version %d was just created", what, newest.Number), fmt.Sprintf("for its status, run: tidemill versions %s", model), tidemill.ErrNotReady}
	case newest != nil:
		return &noServingVersionError{
			fmt.Sprintf("%s: version %d is %s: %s", what, newest.Number, newest.Decision, newest.Reason),
			fmt.Sprintf("wait for a version that passes the gate, or serve this one anyway: tidemill promote %s@%d", model, newest.Number),
			tidemill.ErrNotFound,
		}
	case at < 0:
		return nil // there is no such model
	}
	st := list[at]
	what = fmt.Sprintf("%s: its job is %s after %s examples and has not created a version yet", what, st.State, display.Count(st.Examples))
	if st.Reason != "" {
		what += ": " + st.Reason
	}
	kind := tidemill.ErrNotFound
	if !tidemill.JobOver(st.State) && st.State != tidemill.JobPaused {
		kind = tidemill.ErrNotReady
	}
	return &noServingVersionError{what, fmt.Sprintf("follow it with: tidemill job %s watch", st.Job), kind}
}

// These durations are compared with the time since a version was created.
const (
	judgedWithin = 5 * time.Second  // Up to this age, a version of a running job may still get its decision without further rows.
	loadedWithin = 30 * time.Second // Up to this age, replicas may still be loading a champion.
)

// noServingVersionError explains why a model has no serving version.
type noServingVersionError struct {
	what, remedy string
	kind         error
}

func (e *noServingVersionError) Error() string { return fmt.Sprintf("%s (%s)", e.what, e.remedy) }

func (e *noServingVersionError) Unwrap() error { return e.kind }
