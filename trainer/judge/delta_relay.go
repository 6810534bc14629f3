package judge

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/delta"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/internal/relay"
)

// deltaRelayFor returns a model's relay of live updates, and creates it if necessary.
func (j *Judge) deltaRelayFor(model string) *relay.Relay {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.relays[model] == nil {
		j.relays[model] = relay.New(relay.Config{
			Bucket: j.cfg.Bucket, Model: model, Tables: j.cfg.Tables, Isolator: j.cfg.Isolator, Logger: j.log.With("model", model),
			GapBegan: func() {
				if f := j.cfg.Events.Gap; f != nil {
					f(model)
				}
			},
		})
	}
	return j.relays[model]
}

// Followed waits until the deltas of a model have a receiver, or ctx ends.
func (j *Judge) Followed(ctx context.Context, model string) error {
	return j.deltaRelayFor(model).WaitForDeltaReceiver(ctx)
}

// Delta receives a delta from the trainer that leads the model's job, checks it, and forwards it to the replicas.
func (j *Judge) Delta(ctx context.Context, model string, d *delta.Delta) {
	j.deltaRelayFor(model).Add(ctx, d)
}

// Gap returns the reason why a model's replicas get no live updates although the gate allows them, or "" if they get
// them.
func (j *Judge) Gap(model string) string { return j.deltaRelayFor(model).Gap() }

// MaxDeltaBytes returns the size of table rows above which Delta discards a model's delta.
func (j *Judge) MaxDeltaBytes(model string) int64 { return j.deltaRelayFor(model).MaxBytes() }

// Follow calls f with the deltas of a model for as long as a job trains it. The first delta starts at or before the
// serving version, and each further one continues the previous one. Follow returns the error of f or of ctx, or
// tidemill.ErrNotFound if no job trains the model. It returns tidemill.ErrConflict once the deltas sent to f are
// discarded, so that a new follower could not reach the same state.
func (j *Judge) Follow(ctx context.Context, model string, f func(*delta.Delta) error) error {
	if err := snapshot.CheckName("model", model); err != nil {
		return err
	}
	trained := func() error {
		if _, more := j.mayGetMoreVersions(model); !more {
			return fmt.Errorf("no job trains model %s: %w", model, tidemill.ErrNotFound)
		}
		return nil
	}
	if err := trained(); err != nil {
		return err
	}
	return j.deltaRelayFor(model).Follow(ctx, trained, f)
}
