package judge

import (
	"context"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/delta"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/judge/internal/relay"
)

// relay returns the relay of a model.
func (j *Judge) relay(model string) *relay.Relay {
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
func (j *Judge) Followed(ctx context.Context, model string) error { return j.relay(model).Wanted(ctx) }

// Delta takes a delta from the trainer that leads the model's job, checks it, and passes it on.
func (j *Judge) Delta(ctx context.Context, model string, d *delta.Delta) { j.relay(model).Add(ctx, d) }

// Gap returns why the replicas of a model get no live updates although they may, or "".
func (j *Judge) Gap(model string) string { return j.relay(model).Gap() }

// Follow calls f with the deltas of a model, for as long as a job trains it. The first delta starts at or before the serving version,
// and each further one follows the last. Follow returns the error of f or of ctx, tidemill.ErrNotFound if no job trains the model, or
// tidemill.ErrConflict once a new follower could not get the state that f has.
func (j *Judge) Follow(ctx context.Context, model string, f func(*delta.Delta) error) error {
	if err := snapshot.CheckName("model", model); err != nil {
		return err
	}
	trained := func() error {
		if _, more := j.coming(model); !more {
			return fmt.Errorf("no job trains model %s: %w", model, tidemill.ErrNotFound)
		}
		return nil
	}
	if err := trained(); err != nil {
		return err
	}
	return j.relay(model).Follow(ctx, trained, f)
}
