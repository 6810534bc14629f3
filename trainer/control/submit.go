package control

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/zerofill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/deadletter"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// SubmitSpec checks a spec against its topic and creates the job, which has the same name as its model. The error lists
// every problem with its location.
func (svc *Service) SubmitSpec(ctx context.Context, doc *spec.Document) (jobs.Status, error) {
	st, err := svc.SubmitFrom(ctx, doc, jobs.From{})
	return st.Status, err
}

// SubmitFrom is like SubmitSpec, but warm-starts the job from a snapshot. If state cannot be carried over, or would be
// dropped without from.Yes, it changes nothing and lists that state in an error that wraps tidemill.ErrInvalid.
func (svc *Service) SubmitFrom(ctx context.Context, doc *spec.Document, from jobs.From) (jobs.SubmitStatus, error) {
	if err := svc.awaitUpgrade(ctx); err != nil {
		return jobs.SubmitStatus{}, err
	}
	return svc.submit(ctx, doc, &jobs.Submission{From: from})
}

// submit implements SubmitFrom. Of sub, it reads From, RivalOf and FewVersions. After an error nothing is changed.
func (svc *Service) submit(ctx context.Context, doc *spec.Document, sub *jobs.Submission) (jobs.SubmitStatus, error) {
	if sub.RivalOf != "" && doc.Spec.Model == sub.RivalOf { // the user submitted an edited copy of the model's own job file
		doc.Change(func(s *tidemill.Spec) { s.Model = sub.RivalOf + rivalSuffix })
	}
	if zerofill.Wanted(doc.Spec) {
		return svc.submitWithZeroRows(ctx, doc, func() (jobs.SubmitStatus, error) { return svc.submitOnTopic(ctx, doc, sub) })
	}
	st, err := svc.submitOnTopic(ctx, doc, sub)
	if err != nil {
		return st, err
	}
	if note := svc.keepPipeForWindows(ctx, doc.Spec); note != "" {
		st.Notes = append(st.Notes, note)
	}
	return st, nil
}

// submitOnTopic creates a job that reads the topic in its spec as it is.
func (svc *Service) submitOnTopic(ctx context.Context, doc *spec.Document, sub *jobs.Submission) (jobs.SubmitStatus, error) {
	svc.awaitEndedJobCleanup(ctx, doc.Spec.Model)
	svc.submits.Lock()
	defer svc.submits.Unlock()
	j := &pendingJob{svc: svc, doc: doc, from: sub.From, rivalOf: sub.RivalOf, fewVersions: sub.FewVersions, out: jobs.SubmitStatus{Notes: doc.Outdated()}}
	defer j.close()
	if err := j.validate(ctx); err != nil {
		return j.out, err
	}
	if err := j.createValidatedJob(ctx); err != nil {
		return j.out, err
	}
	for _, n := range svc.inputs.Check(ctx, &j.a, false).Notices {
		if n.Kind != jobs.NoticeRequests { // the requests are those of an earlier version
			j.addUserNote(n.What)
		}
	}
	return j.out, nil
}

// runUntilFirstError calls the steps in order, until one fails or ctx ends.
func runUntilFirstError(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// completeWithin is the time limit for the writes that complete or undo a command.
const completeWithin = 30 * time.Second

// contextIgnoringCancel returns a context for the writes that complete or undo a command. Cancelling the command does not interrupt them.
func contextIgnoringCancel(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), completeWithin)
}

// validate runs every check and fills in the job's record. It writes nothing.
func (j *pendingJob) validate(ctx context.Context) error {
	j.writtenLabel = j.doc.Spec.Label
	return runUntilFirstError(ctx,
		j.readWarmStartOrigin,
		j.inheritFormerMeanings,
		j.findModelToCompeteWith,
		j.inferKafkaColumns,
		j.openTopic,
		j.separateWindowNames,
		j.applyGraphSettings,
		j.traceLookups,
		j.settleTimeNumbers,
		j.loadScoreModelFiles,
		j.findUnknownLabels,
		j.inferLabelTypeIfMissing,
		j.inheritOriginLabel,
		j.setImpliedLabelDelay,
		j.inferLabelUpdates,
		j.inferIntegerIDs,
		j.chooseFeatures,
		j.skipUnknownLabels,
		j.reportOrDropLabelUpdates,
		j.setWindowSourceBeforeJoin,
		j.inferVectorLengths,
		j.setDefaultMaxClasses,
		j.compileSpec,
		j.noteColumnsNotLookedUp,
		j.checkZeroRows,
		j.checkRivalComparable,
		j.warnOfLostQuantiles,
		j.warnOfLostOutputs,
		j.capClassesForArchitecture,
		j.setLanes,
		j.markUnusedKafkaColumns,
		j.findStartOffsets,
		j.warnOfRowsSeenBeforeExport,
		j.noteStoredRowCoverage,
		j.warnOfDuplicateRows,
		j.findLabelJoinInput,
		// Read the warm start's snapshot again. Feature inference can take long, and a snapshot without a savepoint may
		// have been deleted meanwhile.
		j.readWarmStartOrigin,
		j.planWarmStart,
		j.checkTopicForWindows,
		j.checkUnknownRowsForWindows,
		j.setTrainingDefaults,
		j.warnOfLargeRounds,
		j.chooseDevice,
		j.writeRecord,
		j.warnOfIdleCores,
		j.checkName,
	)
}

// createValidatedJob creates a job that passed validate. If that fails, it releases the rows that it retained for the job.
func (j *pendingJob) createValidatedJob(ctx context.Context) error {
	err := runUntilFirstError(ctx, j.requestUnknownRows, j.retainUntrainedRows, j.holdTablesOfJob, j.storeGraphWithoutRows, j.writeWarmStartSnapshot, j.writeTrainedGraphSnapshot)
	if err == nil && j.a.Snapshot == 0 { // once a first snapshot is committed, create the job even after a cancellation
		err = ctx.Err()
	}
	ctx, stop := contextIgnoringCancel(ctx)
	defer stop()
	if err == nil {
		err = runUntilFirstError(ctx, j.createJobRecord, j.storeUploadedFilesAgain, j.recordDuplicateRows)
	}
	if err != nil && j.svc.checkNameFree(ctx, j.a.Job) == nil { // a write that reported an error may still have created the job
		if err := j.topic.Retain(ctx, j.a.Job, nil); err != nil {
			j.svc.log.Warn("the rows of a refused job are still held", "job", j.a.Job, "err", err)
		}
		if err := j.svc.releaseTablesWithoutModel(ctx, j.a.Job); err != nil {
			j.svc.log.Warn("the tables of a refused job are still held", "job", j.a.Job, "err", err)
		}
	}
	return err
}

func (j *pendingJob) close() {
	if j.topic != nil {
		j.topic.Close()
	}
}

// pendingJob holds the state of a submit, from the job file to the job record. The steps of validate and start fill it in,
// in order.
type pendingJob struct {
	svc  *Service
	doc  *spec.Document
	from jobs.From
	out  jobs.SubmitStatus

	created      time.Time           // a time just before the record was created, and thus before any event of the trainer
	writtenLabel tidemill.LabelSpec  // label settings as written in the job file
	formerLabel  *tidemill.LabelSpec // label of the model's previous job; nil if there is none, or no features are inferred
	updatesNote  string              // describes the inferred updates settings
	survey       whereSurvey         // the last result of surveyWhere; zero before its first search

	rivalOf   string         // model that the job competes with; "" if the job is not a rival
	host      *tidemill.Spec // spec of the model that the job competes with
	hostLabel bool           // whether the job copies its label settings from the model that it competes with

	join        impliedLabelDelay // label delay of the job's own pipe, which has not been created yet
	lookups     []tidemill.Lookup // look-ups of that pipe
	sentColumns []string          // columns that depend on a join, and that replicas cannot look up

	unknownLabels string // name of the label column if a label join writes null to it for an unknown label; otherwise ""

	fewVersions bool // see Submission.FewVersions

	offline      bool              // whether the job is only completed; the caller then adds any rows of 0 itself
	offlineJoins []tidemill.Lookup // the joins in an offline job's statement, which the caller performs

	topic source.Topic // the job's topic; openTopic opens it unless it is already set
	info  source.Info
	graph []byte       // content of the job's graph file, if it has one
	shape engine.Shape // the shape of the job's features
	files [][]byte     // contents of the model files that the job's columns use

	origin  *snapshot.Manifest // snapshot for the warm start; nil if the job starts from scratch
	label   string             // label of the savepoint that keeps the warm start's snapshot; "" if there is none
	plan    *warmstart.Plan    // warm start plan; nil if the job starts from scratch
	offsets bool               // whether the job file gives explicit start offsets

	trained trainedGraph
	repeats string // warns of duplicate rows in the topic; "" if there are few

	a tidemill.Assignment // the job record being built
}

func (j *pendingJob) addUserNote(s string) {
	if s != "" {
		j.out.Notes = append(j.out.Notes, s)
	}
}

func (j *pendingJob) openTopic(ctx context.Context) (err error) {
	if j.topic == nil {
		if j.topic, err = source.OpenSpecTopic(ctx, j.svc.cfg.Source, &j.doc.Spec.Stream); err != nil {
			return openTopicError(j.doc, err)
		}
	}
	j.info, err = j.topic.Info(ctx)
	return err
}

func (j *pendingJob) separateWindowNames(context.Context) error {
	j.doc.SeparateWindowNames(j.info.Schema)
	return nil
}

func (j *pendingJob) readWarmStartOrigin(ctx context.Context) (err error) {
	if j.from.Name == "" {
		return nil
	}
	if err := task.WarmStarts.Check(j.doc.Spec, "the job"); err != nil {
		return err
	}
	j.origin, j.label, err = j.svc.warmStartManifest(ctx, j.from.Name, j.doc.Spec.Model)
	return err
}

// inheritFormerMeanings gives a warm-started job those former meanings of its snapshot that a warm start cannot convert. It runs before
// anything is inferred or compiled.
func (j *pendingJob) inheritFormerMeanings(context.Context) error {
	if j.origin == nil {
		return nil
	}
	former := upgrade.ForTraining(&j.origin.Spec)
	former.RetainByCount = former.RetainByCount && j.doc.Spec.Model == j.origin.Job // another name has no history to keep
	j.doc.Change(func(s *tidemill.Spec) { s.Former = former })
	return nil
}

// settleTimeNumbers decides whether the numbers in the job's time column are dates. A warm start then no longer reads them as seconds.
func (j *pendingJob) settleTimeNumbers(ctx context.Context) error {
	settled := *j.doc.Spec
	holdsDates, err := feature.SettleTimeNumbers(&settled, j.info.Schema, source.Sampler(ctx, j.topic, j.info))
	if in, ok := errors.AsType[*tidemill.InputError](err); ok {
		in.Place = j.doc.Place("time.column")
	}
	j.doc.Change(func(s *tidemill.Spec) {
		s.Time, s.Former.DaysAsSeconds = settled.Time, s.Former.DaysAsSeconds && !holdsDates
	})
	return err
}

// compileSpec compiles the spec, including its graph and model files, against the topic's schema.
func (j *pendingJob) compileSpec(ctx context.Context) (err error) {
	doc, schema := j.doc, j.info.Schema
	j.out.Notes = append(j.out.Notes, doc.Moments(schema)...)
	if err := doc.Check(schema); err != nil {
		return err
	}
	if j.graph, err = j.svc.readAndCheckGraph(ctx, doc, schema); err != nil {
		return err
	}
	if _, err := model.Driver(doc.Spec); err != nil {
		return locateErrorAtEngineKey(doc, err)
	}
	if err := j.svc.testGraphInChildProcess(ctx, doc, schema, j.graph); err != nil {
		return err
	}
	m, err := model.CompileFromStore(ctx, j.svc.cfg.Bucket, doc.Spec, schema, engine.Options{})
	if err != nil {
		return err
	}
	j.shape = m.Plan.Shape()
	if err := j.planTrainedGraphStart(m); err != nil {
		return err
	}
	if err := deadletter.CheckReservedColumns(schema); err != nil {
		return &tidemill.InputError{Place: doc.Place("stream.topic"), What: err.Error()}
	}
	if n := len(doc.Spec.Model); n > deadletter.MaxJobLength {
		return &tidemill.InputError{Place: doc.Place("model"), What: fmt.Sprintf("the name has %d bytes", n),
			Remedy: fmt.Sprintf("use up to %d, so that its dead-letter topic can be named", deadletter.MaxJobLength)}
	}
	return nil
}

// findLabelJoinInput sets stream.events to the input topic of the label join that writes the job's topic. It skips jobs that
// stop at the end of their topic.
func (j *pendingJob) findLabelJoinInput(ctx context.Context) (err error) {
	if s := j.doc.Spec; s.Stream.Kafka == nil && !s.Train.UntilEnd {
		s.Stream.Events, err = j.svc.labelJoinInputTopic(ctx, s.Stream.Topic)
	}
	return err
}

// planWarmStart decides which state of the origin snapshot is carried over, and sets the job's start offsets
// accordingly.
func (j *pendingJob) planWarmStart(ctx context.Context) (err error) {
	if j.origin == nil {
		return nil
	}
	if j.plan, err = j.svc.planWarmStartFrom(ctx, j.doc, j.topic, j.info, j.origin, j.offsets); err != nil {
		return err
	}
	j.out.Carried = j.plan.Items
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
func (j *pendingJob) continuesSnapshotStream() bool {
	return j.plan != nil && j.plan.ContinuesSameStream()
}

func (j *pendingJob) checkTopicForWindows(ctx context.Context) error {
	notes, err := checkTopicSuitsWindows(ctx, j.svc.cfg.Source, j.doc, j.topic, j.info, j.plan)
	j.out.Notes = append(j.out.Notes, notes...)
	return err
}

// setTrainingDefaults sets the job's end, batch sizes and snapshot interval, unless the job file sets them.
func (j *pendingJob) setTrainingDefaults(context.Context) error {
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

func (j *pendingJob) writeRecord(ctx context.Context) error {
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

// checkName checks that the job's name is free, because rows are retained under that name.
func (j *pendingJob) checkName(ctx context.Context) error { return j.svc.checkNameFree(ctx, j.a.Job) }

// writeWarmStartSnapshot writes the first snapshot of a warm-started job, derived from its origin's snapshot.
func (j *pendingJob) writeWarmStartSnapshot(ctx context.Context) error {
	if j.plan == nil {
		return nil
	}
	if j.continuesSnapshotStream() {
		if err := j.svc.inheritExtraTopics(ctx, &j.a, j.origin, j.info.Next); err != nil {
			return err
		}
	}
	notes, err := j.backfillMissingWindows(ctx)
	if err != nil {
		return err
	}
	j.out.Notes = append(j.out.Notes, notes...)
	first, err := j.svc.writeFirstSnapshot(ctx, &j.a, j.origin, j.label, j.plan)
	if err == nil {
		j.out.From = first.Ancestor
	}
	return err
}

func (j *pendingJob) createJobRecord(ctx context.Context) error {
	j.created = time.Now()
	return j.svc.createJobRecord(ctx, j.a)
}

// storeUploadedFilesAgain writes the job's graph and model files again. They may have been garbage-collected before the job record
// referred to them (see snapshot.DeleteUnusedGraphs).
func (j *pendingJob) storeUploadedFilesAgain(ctx context.Context) error {
	files := j.files
	if j.graph != nil {
		files = append(files, j.graph)
	}
	for _, data := range files {
		if _, err := snapshot.WriteGraph(ctx, j.svc.cfg.Bucket, data); err != nil {
			return err
		}
	}
	a := &j.a
	what := fmt.Sprintf("reads topic %s from %v", a.Spec.Stream.Topic, a.Cut)
	jobrecord.LogAndAppendEventAt(ctx, j.svc.log, j.svc.cfg.Bucket, a.Job, jobrecord.Event{At: j.created, Kind: "submitted", What: what})
	j.out.Status = jobs.Status{
		Job: a.Job, Model: a.Spec.Model, Topic: a.Spec.Stream.Topic, State: tidemill.JobSubmitted,
		Snapshot: a.Snapshot, Cut: a.Cut, Examples: a.Examples, SnapshotExamples: a.Examples, Choice: a.Spec.Choice,
	}
	return nil
}

// createJobRecord stores the record of a new job. An ended job of the same name is replaced, and the new job becomes another
// lineage of the same model. It returns tidemill.ErrExists if a job of that name has not ended.
func (svc *Service) createJobRecord(ctx context.Context, a tidemill.Assignment) error {
	a.State = tidemill.JobSubmitted
	value, err := json.Marshal(&a)
	if err != nil {
		return err
	}
	key := wire.JobPrefix + a.Job
	revision, err := svc.cfg.Records.Create(ctx, key, value)
	if errors.Is(err, tidemill.ErrExists) {
		e, err := svc.cfg.Records.Get(ctx, key)
		if err != nil {
			return err
		}
		was, err := jobrecord.Decode(e.Value)
		if err != nil {
			return fmt.Errorf("the record of job %q: %w", a.Job, err)
		}
		if !tidemill.JobOver(was.State) || !svc.cfg.Leader.Idle(ctx, a.Job, 0) {
			return errNameTaken(a.Job, was.State)
		}
		// Continue the sequence and generation numbers, so that a process that holds the old record recognizes this one
		// as newer.
		a.Seq, a.Generation = was.Seq, was.Generation
		if value, err = json.Marshal(&a); err != nil {
			return err
		}
		if revision, err = svc.cfg.Records.Update(ctx, key, value, e.Revision); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	svc.cfg.Leader.TakeUp(ctx, a.Job, revision)
	return nil
}

// cleanupTimeout is how long a submit waits for an ended job of the same name to have its last version judged and its
// last dead letters written.
const cleanupTimeout = 30 * time.Second

// awaitEndedJobCleanup waits up to cleanupTimeout for the cleanup of an ended job to finish.
func (svc *Service) awaitEndedJobCleanup(ctx context.Context, job string) {
	if a, err := jobrecord.Read(ctx, svc.cfg.Records, job); err == nil && tidemill.JobOver(a.State) {
		svc.cfg.Leader.Idle(ctx, job, cleanupTimeout)
	}
}

// checkNameFree returns nil if a job of this name can be created, that is, if the name is unused or its job has ended.
func (svc *Service) checkNameFree(ctx context.Context, job string) error {
	if p, err := svc.pipeStatus(ctx, job); err == nil {
		return fmt.Errorf("there is a pipe %s, which is %s; choose another model name: %w", job, p.State, tidemill.ErrExists)
	}
	a, err := jobrecord.Read(ctx, svc.cfg.Records, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil
	}
	if err == nil && (!tidemill.JobOver(a.State) || !svc.cfg.Leader.Idle(ctx, job, 0)) {
		err = errNameTaken(job, a.State)
	}
	return err
}

func errNameTaken(job, state string) error {
	if tidemill.JobOver(state) {
		return fmt.Errorf("job %[1]q is %[2]s, but its last versions are still being judged; submit it again after: tidemill job %[1]s wait --state %[2]s: %[3]w", job, state, tidemill.ErrExists)
	}
	return fmt.Errorf("job %q is %s; cancel it or choose another model name: %w", job, state, tidemill.ErrExists)
}

// openTopicError adds the location in the spec, and a remedy, to an error from opening the job's topic.
func openTopicError(doc *spec.Document, err error) error {
	place, remedy := doc.Place("stream.topic"), ""
	if errors.Is(err, tidemill.ErrNotFound) {
		remedy = "produce rows into the topic first"
	} else if doc.Spec.Stream.Kafka != nil {
		place = doc.Place("stream.kafka")
	}
	return &tidemill.InputError{Place: place, What: err.Error(), Remedy: remedy}
}

// locateErrorAtEngineKey points an input error about an unavailable engine to the spec's engine key.
func locateErrorAtEngineKey(doc *spec.Document, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return &tidemill.InputError{Place: doc.Place("engine"), What: in.What, Remedy: in.Remedy}
	}
	return err
}
