package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/system/diskspace"
)

// This file is the part of the diskMonitor that keeps space for pipes, and predicts when the stream will be full.

// streamOutlook is what the diskMonitor knows about the stream's space beyond its present use.
type streamOutlook struct {
	spare    int64               // see diskspace.Reservations.Spare
	forecast *diskspace.Forecast // nil if the stream is not expected to fill
	full     *wire.StreamWarning // nil if the stream accepts rows
}

// warning returns the warning that the node's lease reports, or the zero value.
func (o *streamOutlook) warning() wire.StreamWarning {
	switch {
	case o == nil:
	case o.full != nil:
		return *o.full
	case o.forecast != nil:
		return wire.StreamWarning{What: o.forecast.String(), Remedy: o.forecast.Remedy()}
	}
	return wire.StreamWarning{}
}

// readPipeNeeds returns what the running pipes need of the stream, by topic.
func (s *diskMonitor) readPipeNeeds(ctx context.Context) (map[string]diskspace.Need, map[string]diskspace.Hold, error) {
	entries, err := s.n.sessions.List(ctx, wire.PipePrefix)
	pipes := map[string]wire.PipeSpace{}
	for _, e := range entries {
		var l wire.PipeLeaseValue
		if json.Unmarshal(e.Value, &l) == nil {
			pipes[strings.TrimPrefix(e.Key, wire.PipePrefix)] = l.Space
		}
	}
	needs, holds := needsOfPipes(pipes)
	return needs, holds, err
}

// needsOfPipes combines the needs of pipes, which are given by name, by topic.
func needsOfPipes(pipes map[string]wire.PipeSpace) (map[string]diskspace.Need, map[string]diskspace.Hold) {
	needs, holds := map[string]diskspace.Need{}, map[string]diskspace.Hold{}
	for name, p := range pipes {
		if p.Source == "" && p.Labels == "" {
			continue // a pipe that reads only Kafka frees no rows, so it is a producer like any other
		}
		needs[p.Target] = max(needs[p.Target], diskspace.NeedsOutput)
		if p.Waits {
			needs[p.Source] = max(needs[p.Source], diskspace.NeedsLaterRows)
		}
		if p.Labels != p.Source {
			needs[p.Labels] = diskspace.NeedsLabels
		}
		hold := func(topic string, millis int64) {
			own, other := diskspace.Hold{Pipe: name, For: time.Duration(millis) * time.Millisecond, EventMillis: p.EventMillis}, holds[topic]
			if cmp.Or(cmp.Compare(own.For, other.For), cmp.Compare(other.Pipe, name)) > 0 {
				holds[topic] = own
			}
		}
		hold(p.Source, p.HoldMillis)
		hold(p.Labels, p.LabelHoldMillis)
	}
	return needs, holds
}

// readReservations returns the partitions' reservations, and what pipes need of them.
func (s *diskMonitor) readReservations(ctx context.Context, bound, overdraft int64) (r diskspace.Reservations, err error) {
	r = diskspace.Reservations{Bound: bound, Overdraft: overdraft}
	if r.Needs, _, err = s.readPipeNeeds(ctx); err != nil {
		return r, err
	}
	r.Parts, err = s.n.topics.PartitionUsage(ctx)
	if err != nil || !r.IsExhausted() {
		return r, err
	}
	// A job keeps a bad row, and all rows after it, until its dead letter is written.
	claimed, err := s.n.topics.Use(ctx, bound/100)
	for _, p := range claimed {
		if p.Job != "" {
			dead := deadletter.TopicName(p.Job)
			r.Needs[dead] = max(r.Needs[dead], diskspace.NeedsLaterRows)
		}
	}
	return r, err
}

// shareSpace takes unused reservations from the partitions of the embedded stream, and gives space to those on which the deletion of rows
// depends. freed is the number of bytes that were just deleted. It returns the space that is kept for pipes.
func (s *diskMonitor) shareSpace(ctx context.Context, st diskspace.DiskMeasurement, plan diskspace.Plan, freed int64) (spare int64, err error) {
	overdraft := st.Overdraft(plan.Bound)
	r, err := s.readReservations(ctx, plan.Bound, overdraft)
	if err != nil {
		return s.outlook.spare, err
	}
	if s.isSettleDue(plan, freed) {
		released, err := s.n.topics.ReleaseReservedBytes(ctx, plan.Settle, r.Protected())
		if !released {
			s.settled = time.Now()
		} else if err == nil {
			r.Parts, err = s.n.topics.PartitionUsage(ctx)
		}
		if err != nil {
			return r.Spare(), err
		}
	}
	relieved := freed > 0 && st.Stored-freed < plan.Bound
	grants := r.PlanGrants(s.jam.Step(r.IsExhausted() && !relieved, time.Now()))
	err = s.n.topics.GrantReservations(ctx, grants, s.n.broker.AllowReserving)
	// Apply the stream's size limit now. Otherwise the released space would be reserved again before the next check.
	return r.Spare(), errors.Join(err, s.n.broker.SetStorageLimit(plan.Bound))
}

// isSettleDue reports whether partitions should release unused reservations now. An attempt that released none is repeated only after
// a pause, or after rows were deleted.
func (s *diskMonitor) isSettleDue(plan diskspace.Plan, freed int64) bool {
	return plan.Settle > 0 && (freed > 0 || time.Since(s.settled) > expireEvery)
}

// shareExternalSpace keeps space for pipes on an external stream, as far as its limit is known and allows. It returns that limit for one
// replica, or 0.
func (s *diskMonitor) shareExternalSpace(ctx context.Context) (bound int64, err error) {
	_, bound, err = s.n.topics.Fill(ctx, s.n.cfg.MaxStore)
	if err != nil || bound == 0 {
		return 0, err
	}
	replicas, err := s.n.topics.ReplicationFactor(ctx)
	if err != nil {
		return 0, err
	}
	r, err := s.readReservations(ctx, bound/int64(replicas), 0)
	if err != nil {
		return 0, err
	}
	s.outlook.spare = r.Spare()
	if err := s.n.topics.GrantReservations(ctx, r.PlanGrants(false), nil); !errors.Is(err, tidemill.ErrFull) {
		return r.Bound, err
	}
	return r.Bound, nil
}

// updateForecast samples the use of a stream that may hold the given number of bytes.
func (s *diskMonitor) updateForecast(ctx context.Context, bound int64) error {
	_, holds, err := s.readPipeNeeds(ctx)
	if err != nil {
		return err
	}
	parts, err := s.n.topics.UseUnlessIdle(ctx, s.sampledParts)
	if err != nil {
		return err
	}
	s.sampledParts, s.outlook.forecast = parts, nil
	if f, fills := s.forecaster.Step(time.Now(), parts, holds, bound-s.outlook.spare); fills {
		s.outlook.forecast = &f
		if time.Since(s.forecastLogged) >= warnEvery {
			s.forecastLogged = time.Now()
			s.n.log.Warn(f.String(), "remedy", f.Remedy())
		}
	}
	return nil
}

// fullStreamWarning describes a stream that is full, mostly with the rows of topic t.
func fullStreamWarning(t *diskspace.TopicUsage) *wire.StreamWarning {
	w := &wire.StreamWarning{Full: true, What: "the stream is full, and refuses new rows", Remedy: moreRoomAdvice}
	if t.Topic != "" {
		w.What += fmt.Sprintf(": topic %s keeps %s, because %s", t.Topic, diskspace.Size(t.Stay), t.Why())
		w.Remedy += ", or " + t.AdviceToFreeSpace()
	}
	return w
}
