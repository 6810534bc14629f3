package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/errtext"
	"github.com/tidemill/tidemill/jobs"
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
	c := conversion{svc: svc, was: &a}
	next, err := c.run(ctx, lastSnapshot)
	kind, what := "converted", fmt.Sprintf("the job trains by the rules of release %s from %d examples on", tidemill.Release, a.Examples)
	switch {
	case errors.Is(err, tidemill.ErrInvalid):
		kind, what = tidemill.JobFailed, errtext.StripErrorKinds(fmt.Sprintf("the job cannot train by today's rules, so submit a corrected job file: %v", err))
		a.State, a.Reason = tidemill.JobFailed, what
	case err != nil:
		return err
	default:
		a = next
	}
	if c.savepoint != "" {
		what += "; savepoint " + c.savepoint + " keeps its state"
	}
	a.Seq, a.Partitions, a.Shards, a.Members = a.Seq+1, nil, nil, nil
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	if _, err := svc.cfg.Records.Update(ctx, e.Key, value, e.Revision); err != nil {
		return err
	}
	svc.logEvent(ctx, job, kind, what)
	return nil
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

// A conversion is the warm start of a job from its own last snapshot.
type conversion struct {
	svc       *Service
	was       *tidemill.Assignment
	origin    *snapshot.Manifest // nil if the job has no snapshot
	savepoint string
	topic     source.Topic
	info      source.Info
}

// run commits the first snapshot of the job's new lineage, and returns the record that starts from it. The error wraps
// tidemill.ErrInvalid if today's rules refuse the job.
func (c *conversion) run(ctx context.Context, lastSnapshot int64) (a tidemill.Assignment, err error) {
	if lastSnapshot > 0 {
		if c.origin, err = c.svc.readSnapshotManifest(ctx, c.was.Job, lastSnapshot); err != nil {
			return a, err
		}
		if c.savepoint, err = c.svc.keepUnconvertedSnapshot(ctx, c.origin); err != nil {
			return a, err
		}
	}
	if c.topic, err = source.OpenSpecTopic(ctx, c.svc.cfg.Source, &c.was.Spec.Stream); err != nil {
		return a, err
	}
	defer c.topic.Close()
	if c.info, err = c.topic.Info(ctx); err != nil {
		return a, err
	}
	if c.info.Schema, err = model.DecodeSchema(c.was.Schema); err != nil { // columns that came later are not the job's
		return a, err
	}
	j, err := c.choosePlan(ctx)
	if err != nil {
		return a, err
	}
	if j.plan != nil {
		_, err = c.svc.writeFirstSnapshot(ctx, &j.a, c.origin, c.savepoint, j.plan)
	}
	return j.a, err
}

// choosePlan returns the best conversion that loses no trained state. Only the first must have complete windows.
func (c *conversion) choosePlan(ctx context.Context) (j *placedJob, err error) {
	for i, s := range upgrade.Conversions(&c.was.Spec) {
		j, err = c.plan(ctx, &s)
		if err == nil && (i > 0 || len(j.notes) == 0) || err != nil && !errors.Is(err, tidemill.ErrInvalid) {
			break
		}
	}
	return j, err
}

// plan plans the warm start into the spec s, and computes the windows whose meaning changes. The result has a note if the topic lacks
// some of their rows.
func (c *conversion) plan(ctx context.Context, s *tidemill.Spec) (j *placedJob, err error) {
	s.Stream.Kafka = used.MarkKafkaColumns(s.Stream.Kafka, s)
	if c.origin != nil {
		s.Train.Begun = startOffsets(c.origin)
		s.Stream.Offsets = order.ToTopicOffsets(c.was, c.was.Cut)[:len(s.Stream.Offsets)]
	}
	j = &placedJob{a: c.nextLineage(s)} // a stored spec leaves nothing to infer
	j.openedJob = openedJob{svc: c.svc, doc: &spec.Document{Spec: s}, topic: c.topic, info: c.info, submitOptions: submitOptions{fewVersions: c.was.FewVersions}}
	if err := j.planGateCuts(ctx, j.doc.Spec); err != nil {
		return nil, err
	}
	if c.origin == nil {
		_, err = model.CompileFromStore(ctx, c.svc.cfg.Bucket, s, c.info.Schema, engine.Options{})
		return j, err
	}
	if j.plan, err = c.svc.planWarmStartFrom(ctx, j.doc, c.topic, c.info, c.origin, false); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(j.plan.Items, func(i jobs.Item) bool { return i.Trained }); i >= 0 {
		return nil, tidemill.Invalid("%s", "", j.plan.Items[i])
	}
	j.notes, err = j.backfillMissingWindows(ctx)
	return j, err
}

// nextLineage returns the job's record with the spec s, for a lineage that begins where the last one ends.
func (c *conversion) nextLineage(s *tidemill.Spec) tidemill.Assignment {
	a := *c.was
	a.Spec, a.Lineage, a.Unconverted, a.Lanes, a.Profile = *s, newLineage(), false, nil, ""
	a.Proof, a.Proofs, a.ProofRows = evaluationCutPosition(s, c.info.Next), nil, 0
	a.Origins = slices.Clone(a.Origins)
	for p := range a.Origins[:min(len(a.Origins), len(a.Cut))] {
		a.Origins[p].First, a.Origins[p].Round = a.Cut[p], 0
	}
	return a
}
