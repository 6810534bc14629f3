package control

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/jobs"
)

// statusesAtOnce limits the number of job statuses that are fetched in parallel.
const statusesAtOnce = 64

// recordIfCorruptionError stores err in st.Trouble and returns nil if err reports damaged files. It returns any other error
// unchanged. Users must be able to see the job record, especially its advice on recovery, even if the snapshots are
// damaged.
func recordIfCorruptionError(st *jobs.Status, err error) error {
	if !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	st.Trouble = err.Error()
	return nil
}

// Statuses returns the status of all jobs. If a job's status cannot be read, its entry has the error in Trouble.
func (svc *Service) Statuses(ctx context.Context) ([]jobs.Status, error) {
	records, err := jobrecord.List(ctx, svc.cfg.Records)
	if err != nil {
		return nil, err
	}
	judges, err := jobrecord.ReadJudgeLeaseStates(ctx, svc.cfg.Sessions)
	around := svc.readSharedStatusInputs(ctx, err)
	if around.pipesErr != nil { // the list would lack the pipes
		return nil, around.pipesErr
	}
	// Each status needs several calls to the store and to parameter servers. Most of that time is waiting, so run them
	// in parallel.
	list := make([]jobs.Status, len(records))
	var all errgroup.Group
	all.SetLimit(statusesAtOnce)
	for i := range records {
		all.Go(func() error {
			var st validatedStatus
			a, err := svc.cachedRecord(&records[i])
			if err == nil {
				st, err = svc.statusOf(ctx, &a, judges[a.Spec.Model], around, true)
			}
			if err != nil {
				st.Job, st.Trouble = records[i].JobName(), err.Error()
				st.Problems = problemsOf(&st.Status, &problemListInputs{unreadable: !errors.Is(err, tidemill.ErrCorrupt)})
			}
			st.ShardLoads, st.Choice = nil, nil // omit large fields, because the list is sent as one response
			list[i] = st.Status
			return ctx.Err()
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	return addPipeStatuses(list, around), nil
}

// cachedRecord returns a stored record, from the leader's memory if it is there.
func (svc *Service) cachedRecord(s *jobrecord.RawRecord) (tidemill.Assignment, error) {
	if a, ok := svc.cfg.Leader.Wrote(s.JobName(), s.Revision()); ok {
		return a, nil
	}
	return s.Decode()
}

// Status returns a job's status. Damage to its newest snapshot is reported in Trouble, not as an error.
func (svc *Service) Status(ctx context.Context, job string) (jobs.Status, error) {
	st, err := svc.validatedStatus(ctx, job)
	return st.Status, err
}

// Validation returns the state of a job's progressive validation, or nil if the job has not trained yet.
func (svc *Service) Validation(ctx context.Context, job string) (*progress.State, error) {
	st, err := svc.validatedStatus(ctx, job)
	return st.validation, err
}

// validatedStatus is a status together with the state from which its losses were computed.
type validatedStatus struct {
	jobs.Status
	validation *progress.State
}

func (svc *Service) validatedStatus(ctx context.Context, job string) (validatedStatus, error) {
	a, err := svc.readJobRecord(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		if p, perr := svc.pipeStatus(ctx, job); !errors.Is(perr, tidemill.ErrNotFound) {
			st := statusOfPipe(&p)
			st.Problems = problemsOf(&st, &problemListInputs{sharedStatusInputs: svc.readSharedStatusInputs(ctx, nil)})
			return validatedStatus{Status: st}, perr
		}
	}
	if err != nil {
		return validatedStatus{}, err
	}
	judging, err := jobrecord.ReadJudgeLeaseState(ctx, svc.cfg.Sessions, a.Spec.Model)
	return svc.statusOf(ctx, &a, judging, svc.readSharedStatusInputs(ctx, err), false)
}

// readSharedStatusInputs reads the facts that all jobs share. judges is the error from reading the judges' leases, if any.
func (svc *Service) readSharedStatusInputs(ctx context.Context, judges error) sharedStatusInputs {
	pipes, err := svc.listPipes(ctx)
	s := sharedStatusInputs{pipes: pipes, pipesErr: err, topics: &topicInfos{stream: svc.cfg.Source}, err: cmp.Or(judges, err)}
	s.deleted, err = svc.deletedScoringModels(ctx, pipes)
	s.err = cmp.Or(s.err, err)
	if svc.cfg.Sessions == nil {
		return s
	}
	s.members, err = jobrecord.SessionLeases(ctx, svc.cfg.Sessions)
	if err == nil && svc.cfg.Replicas != nil {
		s.cutOff = withoutLease(svc.cfg.Replicas(), s.members)
	}
	var sessions []wire.Session
	for _, l := range s.members {
		sessions = append(sessions, l.Session)
	}
	s.mixed, s.err = jobrecord.DescribeMixedReleases(sessions), cmp.Or(s.err, err)
	return s
}

// statusOf builds the status of the job with record a. judging is the state that the model's judge reports, or nil.
// With quick, it trusts the leader and the judge about which records are the newest, and does not search the store for
// gaps.
func (svc *Service) statusOf(ctx context.Context, a *tidemill.Assignment, judging *wire.JudgeStatus, around sharedStatusInputs, quick bool) (validatedStatus, error) {
	job, f := a.Job, &problemListInputs{sharedStatusInputs: around}
	f.followsTopics = a.Spec.Remembers() || len(a.Spec.Stream.Lookups) > 0
	for _, lookup := range a.Spec.Stream.Lookups {
		f.joined = append(f.joined, lookup.Topic)
	}
	f.inKafka = a.Spec.Stream.Kafka != nil
	st := validatedStatus{Status: jobs.Status{
		Job: a.Job, Model: a.Spec.Model, Topic: a.Spec.Stream.Topic, State: a.State, Reason: a.Reason, Generation: a.Generation,
		Shards: map[string]int{}, Origins: a.Origins, Choice: a.Spec.Choice, Joined: f.joined, Zone: a.Spec.Time.Zone,
		Regression: progress.Kind(&a.Spec) == tidemill.Regression,
	}}
	if !f.inKafka {
		st.LabelJoins = labelJoinsOf(st.Topic, around.pipes)
	}
	st.Judging = tidemill.JobOver(a.State) && svc.Busy(a.Job)
	live, unknown := svc.cfg.Leader.Live(a.Job)
	if unknown != "" {
		st.Trouble = unknown
		st.Problems = problemsOf(&st.Status, &problemListInputs{})
		return st, nil
	}
	st.Partitions, st.Lanes = partitionAndLaneStatus(a)
	for _, o := range a.Shards {
		st.Shards[o.Member]++
	}
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, job)
	if err != nil {
		return st, err
	}
	var known *wire.SnapshotSummary
	if quick && live != nil {
		known = live.Snapshot
	}
	newest, m, err := newestSnapshot(ctx, chain, a.Lineage, known)
	if err := recordIfCorruptionError(&st.Status, err); err != nil {
		return st, err
	}
	if s := newest; s != nil {
		st.Snapshot, st.Cut, st.Examples, st.SnapshotExamples, st.Digest = s.Number, s.Cut, s.Examples, s.Examples, s.Digest
		st.BadRows, st.Bad.Counts, st.SnapshotAt = s.Bad, s.BadCounts, s.Created
	}
	var record int64
	if quick && judging != nil {
		record = judging.Record
	}
	c, err := registry.CurrentChampionWithHint(ctx, svc.cfg.Bucket, a.Spec.Model, record)
	if err != nil {
		return st, err
	}
	if c != nil {
		st.ChampionAt = c.At
		st.Constant = c.Constant
		if c.Constant == nil {
			st.Champion, st.Provisional = c.Version, c.Provisional
		}
	}
	st.Gate = svc.gateSummary(ctx, a.Spec.Model, c, judging, !tidemill.JobOver(a.State))
	var drift []jobs.Notice
	if judging != nil {
		st.Live, drift = judging.Live, judging.Drift
		f.judging = *judging
	}
	f.champion = c
	if !tidemill.JobOver(a.State) || st.Judging {
		f.unjudged = svc.describeOverdueVersion(ctx, a, c, f.judging.Seen)
	}
	served, err := registry.ReadServedLoss(ctx, svc.cfg.Bucket, a.Spec.Model, c, registry.TimedLoss{Loss: f.judging.Served, At: f.judging.ServedAt})
	if err != nil {
		return st, err
	}
	st.Served = served.Loss
	if st.Served != nil { // earlier releases did not store these fields
		st.Served.Regression, st.Served.Name = st.Regression && engine.ShowsRMSE(&a.Spec), engine.OtherLossName(&a.Spec)
	}
	if (a.State == tidemill.JobRunning || a.State == tidemill.JobPaused) && !svc.addTrainingProgress(ctx, &st, a, f) {
		if now, err := svc.readJobRecord(ctx, job); err == nil && now.State != a.State {
			return svc.validatedStatus(ctx, job) // the job has ended in the meantime, so the snapshot read above may not be its last
		}
	}
	if isRead := !tidemill.JobOver(a.State) || judging != nil; isRead && f.inKafka { // the judge may outlast the job
		f.topic = cmp.Or(f.topics.check(ctx, a), f.topic)
	}
	svc.fillBadRowStatus(ctx, &st.Status, a, live)
	st.Gradients = svc.describeGradientDevice(ctx, a, newest)
	if live != nil {
		st.Notices, st.Lag, st.Waits, st.Blocked = live.Notices, live.Lag, live.Waits, live.Blocked
		f.failures = live.Failures
		if live.ShardsOf == a.Generation && (a.State == tidemill.JobRunning || a.State == tidemill.JobPaused) {
			st.ShardLoads, st.PSLoads = live.Shards, loadPerParameterServer(live.Shards)
		}
	}
	if !quick {
		if err := svc.addRecordedRepeats(ctx, &st.Status, a); err != nil {
			return st, err
		}
	}
	if f.topic != nil {
		svc.inputs.Postpone(a)
	}
	inputs := svc.checkInputSkew(ctx, a, judging, quick)
	st.Windows, st.Notices = inputs.Windows, append(withDriftNotices(st.Notices, drift), inputs.Notices...)
	if st.State == tidemill.JobRunning && st.Examples == 0 && len(st.Bad.Counts) > 0 {
		st.Notices = append(slices.Clone(st.Notices), jobs.Notice{Kind: jobs.NoticeUnusable, What: progress.ExplainNoUsableRows(&a.Spec, st.Bad.Counts)})
	}
	if st.validation == nil && newest != nil {
		if m == nil {
			m, err = snapshot.ReadManifest(ctx, chain, newest.Number)
		}
		if err == nil {
			st.validation, err = readProgressiveValidation(ctx, svc.cfg.Bucket, m)
		}
		if err := recordIfCorruptionError(&st.Status, err); err != nil {
			return st, err
		}
	}
	if st.validation != nil {
		st.validation.UseLossOf(&a.Spec)
		st.Progress = st.validation.Total()
		st.Recent = st.validation.Recent(progress.RecentExamples)
		if a.Spec.Train.SamplesNegatives() { // consecutive examples are not consecutive rows
			st.Progress.NoChangeAccuracy, st.Recent.NoChangeAccuracy = 0, 0
		}
		if why := progress.ModelQualityWarning(&a.Spec, st.Recent, st.Bad.Counts); why != "" {
			st.Notices = append(slices.Clone(st.Notices), jobs.Notice{Kind: jobs.NoticeLoss, What: why})
		}
	}
	if own, ok := tasks.Of(&a.Spec).(tasks.StatusReporter); ok {
		alerts, notices := own.Status(&a.Spec, st.validation)
		st.Alerts, st.Notices = alerts, slices.Concat(st.Notices, notices)
	}
	st.Figures, st.Problems = figuresOf(&st.Status, &a.Spec, served.At), problemsOf(&st.Status, f)
	return st, nil
}

// serverTimeout limits the wait for a parameter server's status.
const serverTimeout = 3 * time.Second

// addTrainingProgress adds the counts of a job's parameter servers and its backlog to st, and reports whether the servers have
// answered. If not, the backlog is counted from the last snapshot.
func (svc *Service) addTrainingProgress(ctx context.Context, st *validatedStatus, a *tidemill.Assignment, f *problemListInputs) bool {
	behind := func(cut tidemill.Cut) {
		st.Behind = source.UntrainedRowCounts(ctx, a, cut, func(ctx context.Context, topic string) (info source.Info, err error) {
			info, f.topic = f.topics.get(ctx, a, topic)
			return info, f.topic
		})
	}
	s, ok := svc.homeShardServerStatus(ctx, a, f)
	if !ok {
		behind(a.Cut.Max(st.Cut))
		return false
	}
	// Read the leader's state after the parameter server has responded. The leader can then convert every position in
	// that response from the merged log to partition offsets.
	now, _ := svc.cfg.Leader.Live(a.Job)
	if cut := now.Trained(a, &s); cut != nil {
		behind(cut)
	}
	st.Examples, st.Bounds = s.Examples, findBottlenecks(a, now, s.Cut, st.Behind)
	st.WorkerLag = lagForMoreWorkers(a, now, s.Cut, st.Behind)
	st.BadRows, st.Bad.Counts = 0, s.BadCounts
	for cause, n := range s.BadCounts {
		if !tidemill.PassedOver(cause) {
			st.BadRows += n
		}
	}
	if state, err := progress.Load(s.Progress); err == nil {
		st.validation = state
	}
	return true
}

// homeShardServerStatus returns the status of the server that holds a job's home shard, and whether it has the job's current state.
func (svc *Service) homeShardServerStatus(ctx context.Context, a *tidemill.Assignment, f *problemListInputs) (s wire.Status, ok bool) {
	if len(a.Shards) == 0 {
		return s, false
	}
	home := a.Members[a.Shards[tidemill.HomeShard(len(a.Shards))].Member]
	ctx, cancel := context.WithTimeout(ctx, serverTimeout)
	defer cancel()
	ps, err := svc.cfg.PS(ctx, home)
	if err == nil {
		s, err = ps.Status(ctx, a.Job)
	}
	if err != nil && home.ID != "" && (ctx.Err() != nil || errors.Is(err, tidemill.ErrUnavailable)) {
		f.server = "node " + home.ID + " with role ps, which does not answer"
	}
	return s, err == nil && s.Ready && s.Generation == a.Generation
}

// partitionAndLaneStatus returns Status.Partitions and Status.Lanes.
func partitionAndLaneStatus(a *tidemill.Assignment) (partitions, lanes []string) {
	for _, o := range a.Partitions {
		partitions = append(partitions, o.Member)
	}
	parts := order.NewPartitionLaneMap(a)
	if parts.Lanes == 0 || len(partitions) < parts.Lanes+len(parts.Others) {
		return partitions, nil
	}
	byPart := partitions
	partitions = make([]string, len(parts.Topic)+len(parts.Others))
	for i, p := range parts.Topic {
		partitions[p] = byPart[i%parts.Lanes]
	}
	for i, p := range parts.Others {
		partitions[p] = byPart[parts.Lanes+i]
	}
	return partitions, byPart[:parts.Lanes]
}

// newestSnapshot returns the newest snapshot of a training run (lineage), or nil. The argument known is the newest
// snapshot according to the leader. If its manifest is intact, the manifest is not decoded, and the result m is nil.
func newestSnapshot(ctx context.Context, chain *snapshot.Chain, lineage string, known *wire.SnapshotSummary) (s *wire.SnapshotSummary, m *snapshot.Manifest, err error) {
	if known != nil && known.Lineage == lineage {
		if record, err := chain.Read(ctx, known.Number); err == nil && snapshot.VerifyRecordChecksum(record) == nil {
			return known, nil, nil
		}
		chain.HintRecordExists(known.Number) // so that snapshot.LatestRecordNumber reports the manifest if it is missing
	}
	// a different lineage belongs to an earlier job of this name
	if _, m, err = snapshot.LatestRecordNumber(ctx, chain); m == nil || m.Lineage != lineage {
		return nil, nil, err
	}
	return wire.SummarizeManifest(m), m, nil
}

// readProgressiveValidation reads the progressive validation that a snapshot holds.
func readProgressiveValidation(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest) (*progress.State, error) {
	v := m.Spec.Shards
	sink := &snapshotProgressSink{}
	home := tidemill.HomeShard(v)
	parts := slices.Clone(m.Parts)
	for i := range parts {
		parts[i].Blobs = slices.DeleteFunc(slices.Clone(parts[i].Blobs), func(b snapshot.Blob) bool { return b.Kind != snapshot.KindAux })
	}
	if err := snapshot.ReadParts(ctx, b, parts, m.Layout, func(s int) bool { return s == home }, sink); err != nil {
		return nil, err
	}
	return sink.progress, nil
}

type snapshotProgressSink struct{ progress *progress.State }

func (*snapshotProgressSink) Rows(int, int, []uint64, []float32) error { return nil }
func (*snapshotProgressSink) Block(int, snapshot.Block) error          { return nil }

func (s *snapshotProgressSink) Aux(_ int, name string, data []byte) (err error) {
	if name == snapshot.AuxProgress {
		s.progress, err = progress.Load(data)
	}
	return err
}

func loadPerParameterServer(shards []jobs.ShardRate) []jobs.PSLoad {
	by := map[string]*jobs.PSLoad{}
	for _, l := range shards {
		p := by[l.Owner]
		if p == nil {
			p = &jobs.PSLoad{PS: l.Owner, RowsPerSecond: new(float64)}
			by[l.Owner] = p
		}
		p.Shards++
		p.Rows += l.Rows
		switch {
		case l.RowsPerSecond == nil:
			p.RowsPerSecond = nil
		case p.RowsPerSecond != nil:
			*p.RowsPerSecond += *l.RowsPerSecond
		}
	}
	var all []jobs.PSLoad
	for _, name := range slices.Sorted(maps.Keys(by)) {
		all = append(all, *by[name])
	}
	return all
}
