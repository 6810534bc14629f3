package control

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/used"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// placedJob is a job that is ready to be created.
type placedJob struct {
	checkedJob

	offsets bool            // whether the job file gives explicit start offsets
	repeats string          // warns of duplicate rows in the topic; "" if there are few
	plan    *warmstart.Plan // warm start plan; nil if the job starts from scratch

	a tidemill.Assignment // the job's record
}

// place decides where in its topic and on which device the job trains, and returns it with its record.
func (j *checkedJob) place(ctx context.Context) (*placedJob, error) {
	out := &placedJob{checkedJob: *j}
	if err := runUntilFirstError(ctx, out.placeInTopic, out.placeAfterOrigin, out.placeRounds, out.writeRecord); err != nil {
		return nil, err
	}
	return out, j.svc.checkNameFree(ctx, out.a.Job) // rows are retained under that name
}

// placeInTopic decides which rows the job reads, and in which order.
func (j *placedJob) placeInTopic(ctx context.Context) error {
	s := j.doc.Spec
	s.Stream.Kafka = used.MarkKafkaColumns(s.Stream.Kafka, s)
	return runUntilFirstError(ctx, j.setLanes, j.findStartOffsets, j.warnOfDuplicateRows, j.findLabelJoinInput)
}

// placeAfterOrigin moves a warm-started job to the position of its snapshot, and refuses a position at which windows would lack rows.
func (j *placedJob) placeAfterOrigin(ctx context.Context) error {
	// The snapshot is read again. Feature inference can take long, and a snapshot without a savepoint may have been deleted meanwhile.
	return runUntilFirstError(ctx, j.readWarmStartOrigin, j.planWarmStart, j.checkTopicForWindows, j.checkUnknownRowsForWindows)
}

// placeRounds decides the size of the job's rounds, and the device that suits it.
func (j *placedJob) placeRounds(ctx context.Context) error {
	return runUntilFirstError(ctx, j.setTrainingDefaults, j.chooseDevice)
}

// findLabelJoinInput sets stream.events to the input topic of the label join that writes the job's topic. It skips jobs that
// stop at the end of their topic.
func (j *placedJob) findLabelJoinInput(ctx context.Context) (err error) {
	if s := j.doc.Spec; s.Stream.Kafka == nil && !s.Train.UntilEnd {
		s.Stream.Events, err = j.svc.labelJoinInputTopic(ctx, s.Stream.Topic)
	}
	return err
}

// planWarmStart decides which state of the origin snapshot is carried over, and sets the job's start offsets
// accordingly.
func (j *placedJob) planWarmStart(ctx context.Context) (err error) {
	if j.origin == nil {
		return nil
	}
	if j.plan, err = j.svc.planWarmStartFrom(ctx, j.doc, j.topic, j.info, j.origin, j.offsets); err != nil {
		return err
	}
	if err := checkDroppedStateAccepted(j.plan, j.from.Yes); err != nil {
		return err
	}
	s := j.doc.Spec
	s.Stream.Offsets, s.Stream.History = j.plan.Begin(), j.plan.History()
	if from := j.plan.ReadFrom(); from != nil && !slices.Equal(from, s.Stream.Offsets) {
		s.Stream.Offsets, s.Train.Begun = from, j.plan.Begin()
	}
	return nil
}

// continuesSnapshotStream reports whether a warm-started job reads the same stream as its snapshot, from the snapshot's
// position on.
func (j *placedJob) continuesSnapshotStream() bool {
	return j.plan != nil && j.plan.ContinuesSameStream()
}

func (j *placedJob) checkTopicForWindows(ctx context.Context) error {
	notes, err := checkTopicSuitsWindows(ctx, j.svc.cfg.Source, j.doc, j.topic, j.info, j.plan)
	j.notes = append(j.notes, notes...)
	return err
}

// setTrainingDefaults sets the job's end, batch sizes and snapshot interval, unless the job file sets them.
func (j *placedJob) setTrainingDefaults(context.Context) error {
	s := j.doc.Spec
	if s.Train.UntilEnd && s.Train.End == nil {
		s.Train.End = j.info.Next.Clone()
	}
	if j.plan != nil {
		j.continueGrowthOfRounds(j.continuesSnapshotStream())
	}
	if s.Architecture.Kind == tidemill.Auto && task.Label.In(s) && !j.doc.Says("train.batch") && !merged.UsesTimeOrder(s) {
		spec.DivideBatchAmongPartitions(&s.Train, len(j.info.Next))
	}
	j.recordInitialBacklog()
	if s.Train.End != nil && !j.doc.Says("train.snapshot") {
		if n := snapshotIntervalForShortJob(s, s.Train.End.Rows()-tidemill.Cut(s.Stream.Offsets).Rows()); n > 0 {
			s.Train.Snapshot.Time, s.Train.Snapshot.Rows = 0, n
		}
	}
	return nil
}

func (j *placedJob) writeRecord(ctx context.Context) error {
	s := j.doc.Spec
	schema, err := model.EncodeSchema(j.info.Schema)
	if err != nil {
		return err
	}
	labelled, err := j.specFromFirstLabels(ctx)
	if err != nil {
		return err
	}
	j.a = tidemill.Assignment{
		Job: s.Model, Spec: *s, Schema: schema, Cut: tidemill.Cut(s.Stream.Offsets).Clone(),
		Identity: j.info.Identity, Lineage: newLineage(), Proof: evaluationCutPosition(labelled, j.info.Next), RivalOf: j.rivalOf,
	}
	return j.planGateCuts(ctx, labelled)
}

// newLineage returns a random id for a history of snapshots.
func newLineage() string {
	var id [8]byte
	_, _ = rand.Read(id[:])
	return hex.EncodeToString(id[:])
}
