package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// Convert gives today's rules to a job that an earlier release has trained. It keeps the job's last snapshot, which has the given
// number, as a savepoint, and warm-starts a new lineage from it. The job must have no run. Only the last step, the write of the job's
// record, has an effect on the job, so a conversion that was interrupted is simply repeated.
func (svc *Service) Convert(ctx context.Context, job string, lastSnapshot int64) error {
	e, err := svc.cfg.Records.Get(ctx, wire.JobPrefix+job)
	if err != nil {
		return err
	}
	a, err := jobrecord.Decode(e.Value)
	if err != nil || !a.Unconverted || tidemill.JobOver(a.State) {
		return err
	}
	what := "it had trained no rows"
	if a.Snapshot = lastSnapshot; a.Snapshot == 0 {
		a.Spec = *upgrade.Converted(&a.Spec)
	} else if a, what, err = svc.convertSnapshot(ctx, &a); err != nil {
		return err
	}
	a.Unconverted, a.Seq = false, a.Seq+1
	a.Partitions, a.Shards, a.Members = nil, nil, nil
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	if _, err := svc.cfg.Records.Update(ctx, e.Key, value, e.Revision); err != nil {
		return err
	}
	svc.logEvent(ctx, job, "converted", fmt.Sprintf("the job trains by the rules of release %s from %d examples on; %s", tidemill.Release, a.Examples, what))
	return nil
}

// convertSnapshot commits the first snapshot of the job's new lineage. It returns the record that starts from it, and a description.
func (svc *Service) convertSnapshot(ctx context.Context, was *tidemill.Assignment) (tidemill.Assignment, string, error) {
	origin, err := svc.readSnapshotManifest(ctx, was.Job, was.Snapshot)
	if err != nil {
		return *was, "", err
	}
	label, err := svc.keepUnconvertedSnapshot(ctx, origin)
	if err != nil {
		return *was, "", err
	}
	topic, err := source.OpenSpecTopic(ctx, svc.cfg.Source, &was.Spec.Stream)
	if err != nil {
		return *was, "", err
	}
	defer topic.Close()
	c := conversion{svc: svc, was: was, origin: origin, topic: topic}
	if c.info, err = topic.Info(ctx); err != nil {
		return *was, "", err
	}
	if c.info.Schema, err = model.DecodeSchema(was.Schema); err != nil { // columns that came later are not the job's
		return *was, "", err
	}
	what := "savepoint " + label + " keeps the state from before"
	a, plan, err := c.choosePlan(ctx)
	if errors.Is(err, tidemill.ErrInvalid) {
		return *was, what + ", which keeps its meaning: " + err.Error(), nil
	}
	if err == nil {
		_, err = svc.writeFirstSnapshot(ctx, &a, origin, label, plan)
	}
	return a, what, err
}

// keepUnconvertedSnapshot returns the name of a savepoint of m. An interrupted conversion may have created it.
func (svc *Service) keepUnconvertedSnapshot(ctx context.Context, m *snapshot.Manifest) (label string, err error) {
	for _, label = range []string{upgrade.Savepoint, fmt.Sprintf("%s-%d", upgrade.Savepoint, m.Number)} {
		_, err = snapshot.NewSavepoint(ctx, svc.cfg.Bucket, m, label, svc.cfg.Member, "the job is converted for release "+tidemill.Release, time.Now())
		if !errors.Is(err, tidemill.ErrExists) {
			break
		}
		if s, err := snapshot.ReadSavepoint(ctx, svc.cfg.Bucket, m.Job, label); err == nil && s.Snapshot == m.Number {
			return label, nil
		}
	}
	return label, err
}

// A conversion plans the warm start of a job from its own last snapshot.
type conversion struct {
	svc    *Service
	was    *tidemill.Assignment
	origin *snapshot.Manifest
	topic  source.Topic
	info   source.Info
}

// choosePlan returns the new lineage's record and its warm start. The error wraps tidemill.ErrInvalid if trained state would be lost.
func (c *conversion) choosePlan(ctx context.Context) (tidemill.Assignment, *warmstart.Plan, error) {
	a, plan, isComplete, err := c.plan(ctx, upgrade.Converted(&c.was.Spec))
	if errors.Is(err, tidemill.ErrInvalid) || (err == nil && !isComplete) {
		a, plan, _, err = c.plan(ctx, upgrade.ConvertedWithStoredWindows(&c.was.Spec))
	}
	return a, plan, err
}

// plan plans the warm start into the spec s, and computes the windows whose meaning changes. isComplete is false if the topic lacks
// some of their rows.
func (c *conversion) plan(ctx context.Context, s *tidemill.Spec) (a tidemill.Assignment, p *warmstart.Plan, isComplete bool, err error) {
	s.Train.Begun = startOffsets(c.origin)
	s.Stream.Offsets = order.ToTopicOffsets(c.was, c.was.Cut)[:len(s.Stream.Offsets)]
	j := &pendingJob{svc: c.svc, doc: &spec.Document{Spec: s}, topic: c.topic, info: c.info, a: c.nextLineage(s), fewVersions: c.was.FewVersions}
	if j.plan, err = c.svc.planWarmStartFrom(ctx, j.doc, c.info, c.origin, false); err != nil {
		return a, nil, false, err
	}
	if i := slices.IndexFunc(j.plan.Items, func(i warmstart.Item) bool { return i.Trained }); i >= 0 {
		return a, nil, false, tidemill.Invalid("%s", "", j.plan.Items[i])
	}
	if err := j.planGateCuts(ctx); err != nil {
		return a, nil, false, err
	}
	notes, err := j.backfillMissingWindows(ctx)
	return j.a, j.plan, len(notes) == 0, err
}

// nextLineage returns the job's record with the spec s, for a lineage that begins where the last one ends.
func (c *conversion) nextLineage(s *tidemill.Spec) tidemill.Assignment {
	a := *c.was
	a.Spec, a.Lineage, a.Lanes, a.Profile = *s, newLineage(), nil, ""
	a.Proof, a.Proofs, a.ProofRows = evaluationCutPosition(s, c.info.Next), nil, 0
	a.Origins = slices.Clone(a.Origins)
	for p := range a.Origins[:min(len(a.Origins), len(a.Cut))] {
		a.Origins[p].First, a.Origins[p].Round = a.Cut[p], 0
	}
	return a
}
