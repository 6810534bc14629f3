package connect

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
)

// Follow calls f with a job's current status and after each change, until f returns true or an error.
func (c *Cluster) Follow(ctx context.Context, job string, f func(jobs.Status) (enough bool, err error)) error {
	lastUpdate := time.Now()
	for {
		err := c.Jobs.Watch(ctx, job, func(st jobs.Status) (bool, error) {
			lastUpdate = time.Now()
			return f(st)
		})
		// Keep retrying while the node reports that the stream is unavailable, but fail at once if the node itself is
		// unreachable.
		failure := c.AddHintIfUnreachable(ctx, err)
		if !isStall(failure) || time.Since(lastUpdate) > CallTimeout || !retry.Sleep(ctx, time.Second) {
			return failure
		}
	}
}

// Submit starts a job. It has no time limit, for two reasons. A job that lists no features first runs trial trainings,
// which take longer on a busy node. A bounded job with a label join starts only after all joined rows are written.
func (c *Cluster) Submit(ctx context.Context, job *jobs.Submission) (jobs.SubmitStatus, error) {
	st, err := retry.WhileNotReady(ctx, ReadyTimeout, func() (jobs.SubmitStatus, error) { return c.Jobs.Submit(ctx, job) })
	if err != nil {
		err = c.AddHintIfUnreachable(ctx, err)
	}
	if err != nil && job.File == GeneratedJob {
		if remote, ok := errors.AsType[*rpc.Error](err); ok { // a command prints its message alone
			remote.Message = placeInGeneratedJob.ReplaceAllString(remote.Message, "")
		}
		err = generatedJobError{err}
	}
	return st, err
}

// GeneratedJob is the file name of a job that a command has written from its flags.
const GeneratedJob = "the job"

// generatedJobError omits the positions in such a file, which the user has never seen.
type generatedJobError struct{ error }

var placeInGeneratedJob = regexp.MustCompile(GeneratedJob + `(:[0-9]+)+: |(?m:^)` + GeneratedJob + `: `)

func (e generatedJobError) Error() string {
	return placeInGeneratedJob.ReplaceAllString(e.error.Error(), "")
}
func (e generatedJobError) Unwrap() error { return e.error }

// Versions lists a model's versions.
func (c *Cluster) Versions(ctx context.Context, model string, evidence bool) ([]judge.VersionStatus, error) {
	return CallWithRetry(ctx, c, func(ctx context.Context) ([]judge.VersionStatus, error) {
		return c.Judge.Versions(ctx, model, evidence)
	})
}

// ChampionOrNewestVersion returns the number of a model's champion, or of its newest version if none serves.
func (c *Cluster) ChampionOrNewestVersion(ctx context.Context, model string) (int64, error) {
	versions, err := c.Versions(ctx, model, false)
	if err != nil {
		return 0, err
	}
	for _, v := range versions {
		if v.Serves {
			return v.Number, nil
		}
	}
	if len(versions) == 0 {
		return 0, fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
	}
	return versions[len(versions)-1].Number, nil
}

// FetchJobFile returns the job file of a job in the cluster.
func (p *Target) FetchJobFile(ctx context.Context, job string) ([]byte, error) {
	c, err := p.Connect()
	if err != nil {
		return nil, err
	}
	defer c.Close()
	text, err := CallJobService(ctx, c, job, c.Jobs.Spec)
	return []byte(text), err
}

// JobNames returns the names of all jobs, for shell completion. It returns nil if no node answers within two seconds.
func (p *Target) JobNames(ctx context.Context) []string {
	c, err := p.Connect()
	if err != nil {
		return nil
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	list, err := CallWithRetry(ctx, c, c.Jobs.List)
	if err != nil {
		return nil
	}
	var names []string
	for _, j := range list {
		names = append(names, j.Job)
	}
	return names
}

// Explain returns the record of a version and the gate's decisions on it.
func (c *Cluster) Explain(ctx context.Context, model string, version int64) (judge.Explanation, error) {
	return CallWithRetry(ctx, c, func(ctx context.Context) (judge.Explanation, error) { return c.Judge.Explain(ctx, model, version) })
}
