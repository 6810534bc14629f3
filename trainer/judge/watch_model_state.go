package judge

import (
	"context"
	"errors"
	"reflect"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// State is the status of a model's gate.
type State struct {
	Serves *tidemill.Champion `json:"serves,omitempty"` // the current champion record; nil if no version has served
	// Waits describes the missing evidence of each version under test.
	Waits map[int64]string `json:"waits,omitempty"`
	// Live has the losses of the champion and the baseline on the newest rows. Trouble is a warning about the champion.
	Live    *jobs.Reign `json:"live,omitempty"`
	Trouble string      `json:"trouble,omitempty"`
}

// watchEvery is how often Watch reads the State.
const watchEvery = pollEvery / 2

// Watch calls f with a model's State, now and whenever that changes, until ctx ends or f fails.
func (j *Judge) Watch(ctx context.Context, model string, f func(*State) error) error {
	if err := snapshot.CheckName("model", model); err != nil {
		return err
	}
	champions, err := registry.ChampionChain(j.cfg.Bucket, model)
	if err != nil {
		return err
	}
	var sent *State
	for {
		st, err := j.readModelState(ctx, champions, model)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil && !errors.Is(err, tidemill.ErrUnavailable) {
			return err
		}
		if err == nil && !reflect.DeepEqual(st, sent) {
			if err := f(st); err != nil {
				return err
			}
			sent = st
		}
		retry.Sleep(ctx, watchEvery)
	}
}

func (j *Judge) readModelState(ctx context.Context, champions *snapshot.Chain, model string) (*State, error) {
	last, serves, err := registry.LastChampionRecord(ctx, champions)
	if err != nil && last == 0 {
		return nil, err
	}
	st := &State{Serves: serves}
	s, err := jobrecord.ReadJudgeLeaseState(ctx, j.cfg.Sessions, model)
	if err == nil && s != nil {
		st.Live, st.Trouble = s.Live, s.Watch
		if len(s.Waits) > 0 {
			st.Waits = s.Waits
		}
	}
	return st, err
}
