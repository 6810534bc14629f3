package trainer

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// failsAfter is how long a step must have been failing before a job's status shows it.
const failsAfter = 3 * time.Second

// failingJobSteps holds the steps of a job that are failing. It is safe for concurrent use.
type failingJobSteps struct {
	mu  sync.Mutex
	all map[string]stepFailure // by the step's description
}

type stepFailure struct {
	since time.Time
	err   error // the last error
}

// repeated returns the failure after one more attempt has failed. e is zero before the first.
func (e stepFailure) repeated(err error) stepFailure {
	return stepFailure{cmp.Or(e.since, time.Now()), err}
}

// restore adds a failure of an earlier run.
func (f *failingJobSteps) restore(step string, e stepFailure) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.all == nil {
		f.all = map[string]stepFailure{}
	}
	f.all[step] = e
}

// recordAttempt records the outcome of an attempt at a step.
func (f *failingJobSteps) recordAttempt(step string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil || errors.Is(err, context.Canceled) {
		delete(f.all, step)
		return
	}
	if f.all == nil {
		f.all = map[string]stepFailure{}
	}
	f.all[step] = f.all[step].repeated(err)
}

// describePersistent describes the steps that have been failing for failsAfter.
func (f *failingJobSteps) describePersistent(now time.Time) (out []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for step, e := range f.all {
		if now.Sub(e.since) >= failsAfter {
			out = append(out, "the trainer cannot "+step+": "+errtext.StripErrorKinds(e.err.Error()))
		}
	}
	slices.Sort(out)
	return out
}

// retry is retry.Do for a step of the job. The job's status shows the step while it fails.
func (r *jobRunner) retry(ctx context.Context, step string, f func() error) error {
	defer r.failures.recordAttempt(step, nil)
	return retry.Do(ctx, r.log, step, func() error {
		err := f()
		r.failures.recordAttempt(step, err)
		return err
	})
}

// Steps that are repeated by a loop of their own.
const (
	stepCompile  = "read a file of the job"
	stepConvert  = "convert the job for this release"
	stepOrder    = "read the topic's rows"
	stepSnapshot = "write a snapshot"
	stepVersion  = "make a version from a snapshot"
)
