package control

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/jobs"
)

// A watched job is polled every watchEvery, because some changes, such as the example count, send no notification.
// Polling takes at most 1/watchShare of the time.
const (
	watchEvery = 250 * time.Millisecond
	watchOver  = time.Second // poll interval after the job has ended, when versions may still be judged
	watchShare = 10
	// While a job trains, polling takes at most 1/trainingShare of the time, unless that would be rarer than every watchOver.
	trainingShare = 200
)

// Watch calls f with the job's current status and again after each change, until ctx ends or f fails. It returns
// tidemill.ErrNotReady if this trainer stops being the leader.
func (svc *Service) Watch(ctx context.Context, job string, f func(*jobs.Status) error) error {
	var sent []byte
	for {
		changed, began := svc.cfg.Leader.Changed(), time.Now()
		if !svc.Leads() {
			return fmt.Errorf("trainer: another trainer is the leader: %w", tidemill.ErrNotReady)
		}
		st, err := svc.Status(ctx, job)
		if err != nil {
			return err
		}
		now, err := json.Marshal(&st)
		if err != nil {
			return err
		}
		if !bytes.Equal(now, sent) {
			if err := f(&st); err != nil {
				return err
			}
			sent = now
		}
		wait := watchEvery
		if tidemill.JobOver(st.State) && !st.Judging {
			wait = watchOver
		} else if st.State == tidemill.JobRunning {
			wait = max(wait, min(watchOver, trainingShare*time.Since(began)))
		}
		timer := time.NewTimer(max(wait, watchShare*time.Since(began)))
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}
