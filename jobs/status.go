package jobs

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
	"github.com/tidemill/tidemill/judge/gate"
)

// Status describes the current state of a job.
type Status struct {
	Job   string `json:"job"`
	Model string `json:"model"`
	Topic string `json:"topic"`
	State string `json:"state"`
	// Judging is set for an ended job whose versions are still being evaluated, whose dead letters are still being
	// written, or whose old snapshots are being deleted.
	Judging    bool         `json:"judging,omitempty"`
	Reason     string       `json:"reason,omitempty"`
	Generation uint64       `json:"generation"`
	Snapshot   int64        `json:"snapshot"` // number of the newest committed snapshot
	Cut        tidemill.Cut `json:"cut"`      // cut of the newest committed snapshot
	// Examples is the number of examples trained so far. If the job is not running, it is the number in the last
	// snapshot.
	Examples int64 `json:"examples"`
	// Digest is the digest of the newest committed snapshot, and SnapshotExamples is the number of examples in that
	// snapshot.
	Digest           string `json:"digest"`
	SnapshotExamples int64  `json:"snapshot_examples"`
	Champion         int64  `json:"champion"` // number of the serving version; 0 if none serves
	// Constant is the constant baseline's prediction for each output. It is set while the baseline serves because no
	// version beats it any more.
	Constant []float32 `json:"constant,omitempty"`
	// Provisional is set if the champion serves but is not yet proven.
	Provisional bool `json:"provisional,omitempty"`
	// Figures holds the measurements of the model as all interfaces show them, the headline first. The next fields have their raw values.
	Figures []tidemill.Figure `json:"figures,omitempty"`
	// Served is the model's headline figure: the loss of the served predictions on unseen rows, at the job's label delay. It is nil until
	// the gate has scored rows, and with gate.mode off.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
	// Alerts takes the place of Served in a job without a label. Progress and Recent then have the rate of alerts as their loss.
	Alerts *progress.AnomalyAlertStats `json:"alerts,omitempty"`
	// Live compares the serving version with the constant baseline on the newest rows. It is set while the gate
	// monitors that version.
	Live *gate.Reign `json:"live,omitempty"`
	// Gate holds sentences about the gate's state, such as whether the champion is unproven and why the newest
	// candidate is undecided.
	Gate     []string        `json:"gate,omitempty"`
	Bad      BadStatus       `json:"bad"`
	BadRows  int64           `json:"bad_rows"` // number of bad rows skipped so far
	Progress progress.Report `json:"progress"`
	Recent   progress.Report `json:"recent"`           // metrics over roughly the last 5000 examples
	Behind   []int64         `json:"behind,omitempty"` // untrained rows per partition; set only while the job runs
	// Lag is each partition's lag in rows and seconds, measured within the last few seconds.
	Lag []wire.Lag `json:"lag"`
	// Partitions names the worker of each partition. If the job is divided into Lanes instead, entry p is entry p of
	// Lanes, modulo the length of Lanes.
	Partitions []string `json:"partitions,omitempty"`
	// Lanes names the worker of each lane. A lane is a part of the job that one worker trains, and takes rows from all
	// partitions. The list is empty if each partition is trained separately.
	Lanes []string `json:"lanes,omitempty"`
	// SnapshotAt and ChampionAt are when the newest snapshot was taken, and when the champion began to serve.
	SnapshotAt time.Time `json:"snapshot_at,omitzero"`
	ChampionAt time.Time `json:"champion_at,omitzero"`
	// Origins gives the topic and partition that each of the job's partitions reads. It is empty if these are simply
	// the partitions of the job's topic.
	Origins []tidemill.Origin `json:"origins,omitempty"`
	Shards  map[string]int    `json:"shards,omitempty"` // number of shards on each parameter server
	// PSLoads and ShardLoads are the latest load measurements of an active job, per parameter server and per shard.
	// They are empty until the first measurement.
	PSLoads    []PSLoad         `json:"ps_loads,omitempty"`
	ShardLoads []wire.ShardRate `json:"shard_loads,omitempty"`
	// Trouble describes job data that is damaged or unreadable. The fields that depend on that data are then unset.
	Trouble string `json:"trouble,omitempty"`
	// Choice describes how each column is used, if the job's features were inferred.
	Choice *tidemill.Choice `json:"choice,omitempty"`
	// Gradients describes whether gradients are computed on CPUs or GPUs. It is set if the job names a device or uses TensorFlow.
	Gradients string `json:"gradients,omitempty"`
	// Notices are warnings that the newest rows differ from the job's expectations, or that the model is not learning.
	Notices []wire.Notice `json:"notices,omitempty"`
	// Windows compares the windowed aggregates of training with those of requests. It is nil until there are enough rows.
	Windows *wire.WindowParityCheck `json:"windows,omitempty"`
	// Blocked lists the nodes that cannot reach each other, and therefore do not share the job's work.
	Blocked []wire.Blocked `json:"blocked,omitempty"`
	// Waits describes why the job cannot proceed: a role has no node, or a response is several seconds overdue.
	Waits string `json:"waits,omitempty"`
	// Bounds describes what limits the rate of a running job.
	Bounds []wire.Bottleneck `json:"bounds,omitempty"`
	// WorkerLag is the number of untrained rows if one more worker would make the job faster, and otherwise 0. It is set only
	// in the leading trainer's process.
	WorkerLag int64 `json:"-"`
	// Problems lists what keeps the job from training, or its model from being judged or updated, the most severe first.
	// It covers the fields Trouble, Notices, Blocked and Waits.
	Problems []wire.Problem `json:"problems,omitempty"`
	// Regression is true if the progressive losses are half the squared error.
	Regression bool `json:"regression,omitempty"`
	// Pipe is set if the job is a pipe, which has no model and fills a topic. Examples is then the number of rows read.
	Pipe *PipeStatus `json:"pipe,omitempty"`
	// LabelJoins lists the pipes that add the labels to the job's rows, directly or through further pipes.
	LabelJoins []LabelJoinStatus `json:"label_joins,omitempty"`
	// Zone is the job's time.zone, in which its event times are shown. It is empty for UTC.
	Zone string `json:"zone,omitempty"`
	// Joined lists the topics that the job looks rows up in, besides those that its pipes join.
	Joined []string `json:"joined,omitempty"`
	// Validation is the state of progressive validation, for callers in this process.
	Validation *progress.State `json:"-"`
}

// ReadTopics returns the topics that a job or pipe reads: that of its rows, that of their labels, and the joined ones.
func (st *Status) ReadTopics() []string {
	all := append([]string{st.Topic}, st.Joined...)
	if p := st.Pipe; p != nil {
		all = append(all, p.Labels)
		for _, j := range p.Joins {
			all = append(all, j.Topic)
		}
	}
	return slices.DeleteFunc(all, func(topic string) bool { return topic == "" })
}

// statusesAtOnce limits the number of job statuses that are fetched in parallel.
const statusesAtOnce = 64

// recordIfCorruptionError stores err in st.Trouble and returns nil if err reports damaged files. It returns any other error
// unchanged. Users must be able to see the job record, especially its advice on recovery, even if the snapshots are
// damaged.
func (st *Status) recordIfCorruptionError(err error) error {
	if !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	st.Trouble = err.Error()
	return nil
}

// Statuses returns the status of all jobs. If a job's status cannot be read, its entry has the error in Trouble.
func (svc *Service) Statuses(ctx context.Context) ([]Status, error) {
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
	list := make([]Status, len(records))
	var all errgroup.Group
	all.SetLimit(statusesAtOnce)
	for i := range records {
		all.Go(func() error {
			var st Status
			a, err := svc.cachedRecord(&records[i])
			if err == nil {
				st, err = svc.statusOf(ctx, &a, judges[a.Spec.Model], around, true)
			}
			if err != nil {
				st.Job, st.Trouble = records[i].JobName(), err.Error()
				st.Problems = problemsOf(&st, &problemListInputs{unreadable: !errors.Is(err, tidemill.ErrCorrupt)})
			}
			st.ShardLoads, st.Choice = nil, nil // omit large fields, because the list is sent as one response
			list[i] = st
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
func (svc *Service) Status(ctx context.Context, job string) (Status, error) {
	a, err := svc.readJobRecord(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		if p, perr := svc.pipeStatus(ctx, job); !errors.Is(perr, tidemill.ErrNotFound) {
			st := statusOfPipe(&p)
			st.Problems = problemsOf(&st, &problemListInputs{sharedStatusInputs: svc.readSharedStatusInputs(ctx, nil)})
			return st, perr
		}
	}
	if err != nil {
		return Status{}, err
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
func (svc *Service) statusOf(ctx context.Context, a *tidemill.Assignment, judging *wire.JudgeStatus, around sharedStatusInputs, quick bool) (Status, error) {
	job, f := a.Job, &problemListInputs{sharedStatusInputs: around}
	f.followsTopics = a.Spec.Remembers() || len(a.Spec.Stream.Lookups) > 0
	for _, lookup := range a.Spec.Stream.Lookups {
		f.joined = append(f.joined, lookup.Topic)
	}
	f.inKafka = a.Spec.Stream.Kafka != nil
	st := Status{
		Job: a.Job, Model: a.Spec.Model, Topic: a.Spec.Stream.Topic, State: a.State, Reason: a.Reason, Generation: a.Generation,
		Shards: map[string]int{}, Origins: a.Origins, Choice: a.Spec.Choice, Joined: f.joined, Zone: a.Spec.Time.Zone,
		Regression: progress.Kind(&a.Spec) == tidemill.Regression,
	}
	if !f.inKafka {
		st.LabelJoins = labelJoinsOf(st.Topic, around.pipes)
	}
	st.Judging = tidemill.JobOver(a.State) && svc.Busy(a.Job)
	live, unknown := svc.cfg.Leader.Live(a.Job)
	if unknown != "" {
		st.Trouble = unknown
		st.Problems = problemsOf(&st, &problemListInputs{})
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
	if err := st.recordIfCorruptionError(err); err != nil {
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
	var drift []wire.Notice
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
			return svc.Status(ctx, job) // the job has ended in the meantime, so the snapshot read above may not be its last
		}
	}
	if isRead := !tidemill.JobOver(a.State) || judging != nil; isRead && f.inKafka { // the judge may outlast the job
		f.topic = cmp.Or(f.topics.check(ctx, a), f.topic)
	}
	svc.fillBadRowStatus(ctx, &st, a, live)
	st.Gradients = svc.describeGradientDevice(ctx, a, newest)
	if live != nil {
		st.Notices, st.Lag, st.Waits, st.Blocked = live.Notices, live.Lag, live.Waits, live.Blocked
		f.failures = live.Failures
		if live.ShardsOf == a.Generation && (a.State == tidemill.JobRunning || a.State == tidemill.JobPaused) {
			st.ShardLoads, st.PSLoads = live.Shards, loadPerParameterServer(live.Shards)
		}
	}
	if !quick {
		if err := svc.addRecordedRepeats(ctx, &st, a); err != nil {
			return st, err
		}
	}
	if f.topic != nil {
		svc.inputs.Postpone(a)
	}
	inputs := svc.checkInputSkew(ctx, a, judging, quick)
	st.Windows, st.Notices = inputs.Windows, append(withDriftNotices(st.Notices, drift), inputs.Notices...)
	if st.State == tidemill.JobRunning && st.Examples == 0 && len(st.Bad.Counts) > 0 {
		st.Notices = append(slices.Clone(st.Notices), wire.Notice{Kind: wire.NoticeUnusable, What: progress.ExplainNoUsableRows(&a.Spec, st.Bad.Counts)})
	}
	if st.Validation == nil && newest != nil {
		if m == nil {
			m, err = snapshot.ReadManifest(ctx, chain, newest.Number)
		}
		if err == nil {
			st.Validation, err = readProgressiveValidation(ctx, svc.cfg.Bucket, m)
		}
		if err := st.recordIfCorruptionError(err); err != nil {
			return st, err
		}
	}
	if st.Validation != nil {
		st.Validation.UseLossOf(&a.Spec)
		st.Progress = st.Validation.Total()
		st.Recent = st.Validation.Recent(progress.RecentExamples)
		if a.Spec.Train.SamplesNegatives() { // consecutive examples are not consecutive rows
			st.Progress.NoChangeAccuracy, st.Recent.NoChangeAccuracy = 0, 0
		}
		if why := progress.ModelQualityWarning(&a.Spec, st.Recent, st.Bad.Counts); why != "" {
			st.Notices = append(slices.Clone(st.Notices), wire.Notice{Kind: wire.NoticeLoss, What: why})
		}
	}
	if own, ok := tasks.Of(&a.Spec).(tasks.StatusReporter); ok {
		alerts, notices := own.Status(&a.Spec, st.Validation)
		st.Alerts, st.Notices = alerts, slices.Concat(st.Notices, notices)
	}
	st.Figures, st.Problems = figuresOf(&st, &a.Spec, served.At), problemsOf(&st, f)
	return st, nil
}

// serverTimeout limits the wait for a parameter server's status.
const serverTimeout = 3 * time.Second

// addTrainingProgress adds the counts of a job's parameter servers and its backlog to st, and reports whether the servers have
// answered. If not, the backlog is counted from the last snapshot.
func (svc *Service) addTrainingProgress(ctx context.Context, st *Status, a *tidemill.Assignment, f *problemListInputs) bool {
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
		st.Validation = state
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

// PSLoad sums the load of all shards on one parameter server.
type PSLoad struct {
	PS            string   `json:"ps"`
	Shards        int      `json:"shards"`
	Rows          int64    `json:"rows"`
	RowsPerSecond *float64 `json:"rows_per_second"` // nil if the rate of some shard is not yet known
}

func loadPerParameterServer(shards []wire.ShardRate) []PSLoad {
	by := map[string]*PSLoad{}
	for _, l := range shards {
		p := by[l.Owner]
		if p == nil {
			p = &PSLoad{PS: l.Owner, RowsPerSecond: new(float64)}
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
	var all []PSLoad
	for _, name := range slices.Sorted(maps.Keys(by)) {
		all = append(all, *by[name])
	}
	return all
}
