package jobs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"gocloud.dev/blob"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
	"github.com/tidemill/tidemill/internal/order"
	"github.com/tidemill/tidemill/internal/progress"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/wire"
	"github.com/tidemill/tidemill/judge/gate"
)

// Status is a job as the trainer sees it.
type Status struct {
	Job   string `json:"job"`
	Model string `json:"model"`
	Topic string `json:"topic"`
	State string `json:"state"`
	// Judging says of a job that is over that versions of it are still under test, dead letters on their way, or old snapshots being deleted.
	Judging    bool         `json:"judging,omitempty"`
	Reason     string       `json:"reason,omitempty"`
	Generation uint64       `json:"generation"`
	Snapshot   int64        `json:"snapshot"` // newest committed
	Cut        tidemill.Cut `json:"cut"`      // of it
	// Examples trained: so far while the job runs, else up to the last snapshot.
	Examples int64 `json:"examples"`
	// Digest of the newest committed snapshot, which holds SnapshotExamples.
	Digest           string `json:"digest"`
	SnapshotExamples int64  `json:"snapshot_examples"`
	Champion         int64  `json:"champion"` // the version that serves; 0: none
	// Constant answers, by output, where no version does better than it any more.
	Constant []float32 `json:"constant,omitempty"`
	// Provisional: Champion is not proven yet.
	Provisional bool `json:"provisional,omitempty"`
	// Served is the model's headline figure: the loss of the served predictions on unseen rows, at the job's label delay. It is nil until
	// the gate has scored rows, and with gate.mode off.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
	// Live is how that does on the newest rows, beside a constant prediction, while the job's gate watches it.
	Live *gate.Reign `json:"live,omitempty"`
	// Gate says what serves unproven, and what the newest version under test waits for.
	Gate     []string        `json:"gate,omitempty"`
	Bad      BadStatus       `json:"bad"`
	BadRows  int64           `json:"bad_rows"` // put aside so far
	Progress progress.Report `json:"progress"`
	Recent   progress.Report `json:"recent"`           // of the last 5000 examples or so
	Behind   []int64         `json:"behind,omitempty"` // rows of each partition that are not trained yet, while the job runs
	// Lag is Behind with how long it has been so, as measured within the last seconds.
	Lag        []wire.Lag `json:"lag"`
	Partitions []string   `json:"partitions,omitempty"` // their workers; with lanes, entry p names the worker of lane p modulo their number
	// Lanes are the workers of the job's lanes, which share the rows of all partitions; none if each partition is trained by itself.
	Lanes []string `json:"lanes,omitempty"`
	// SnapshotAt and ChampionAt are when the newest snapshot was taken, and when the champion began to serve.
	SnapshotAt time.Time `json:"snapshot_at,omitzero"`
	ChampionAt time.Time `json:"champion_at,omitzero"`
	// Origins says what the job's partitions read, where that is not the topic's of the same number.
	Origins []tidemill.Origin `json:"origins,omitempty"`
	Shards  map[string]int    `json:"shards,omitempty"` // number by ps
	// Of a job that is trained, as measured last, by ps and by shard; none until it was.
	PSLoads    []PSLoad         `json:"ps_loads,omitempty"`
	ShardLoads []wire.ShardRate `json:"shard_loads,omitempty"`
	// Trouble says what of the job is damaged or cannot be read, and what is missing here for that.
	Trouble string `json:"trouble,omitempty"`
	// Choice says what the columns were taken for, where the job named no features.
	Choice *tidemill.Choice `json:"choice,omitempty"`
	// Gradients says where they are computed, where the job names a device.
	Gradients string `json:"gradients,omitempty"`
	// Notices say how the newest rows differ from what the job expects, and that a model does not learn.
	Notices []wire.Notice `json:"notices,omitempty"`
	// Blocked are nodes that cannot call each other, and so do not share the job's work.
	Blocked []wire.Blocked `json:"blocked,omitempty"`
	// Waits is what the job needs in order to go on: a kind of node that is missing, or an answer that has been due for some seconds.
	Waits string `json:"waits,omitempty"`
	// Pipe: the job has no model, and fills a topic. Examples are then the rows that it has read.
	Pipe *PipeStatus `json:"pipe,omitempty"`
	// State of progressive validation, for callers in this process.
	Validation *progress.State `json:"-"`
}

// statusesAtOnce bounds how many jobs are looked at in parallel.
const statusesAtOnce = 64

// damaged notes err as the job's trouble if it is of damaged files, and returns any other: what the
// job's own record says, the way on above all, is to be seen whatever became of its snapshots.
func (st *Status) damaged(err error) error {
	if !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	st.Trouble = err.Error()
	return nil
}

// Statuses returns how all jobs stand. One that cannot be asked about is listed with that.
func (svc *Service) Statuses(ctx context.Context) ([]Status, error) {
	records, err := jobrecord.List(ctx, svc.cfg.Records)
	if err != nil {
		return nil, err
	}
	judges, _ := jobrecord.Judges(ctx, svc.cfg.Sessions) // the rest is said without them
	// Each takes some questions to the store and to parameter servers, which are mostly waited for.
	list := make([]Status, len(records))
	var all errgroup.Group
	all.SetLimit(statusesAtOnce)
	for i := range records {
		all.Go(func() error {
			var st Status
			a, err := svc.decode(&records[i])
			if err == nil {
				st, err = svc.statusOf(ctx, &a, judges[a.Spec.Model], true)
			}
			if err != nil {
				st.Job, st.Trouble = records[i].Job(), err.Error()
			}
			st.ShardLoads, st.Choice = nil, nil // a list of jobs is read as a whole
			list[i] = st
			return ctx.Err()
		})
	}
	if err := all.Wait(); err != nil {
		return nil, err
	}
	return svc.withPipes(ctx, list)
}

// decode returns a stored record, from the leader's memory if it is there.
func (svc *Service) decode(s *jobrecord.Stored) (tidemill.Assignment, error) {
	if a, ok := svc.cfg.Leader.Wrote(s.Job(), s.Revision()); ok {
		return a, nil
	}
	return s.Decode()
}

// Status returns how a job stands. Damage to its newest snapshot is told in Trouble and is no error.
func (svc *Service) Status(ctx context.Context, job string) (Status, error) {
	a, err := svc.record(ctx, job)
	if errors.Is(err, tidemill.ErrNotFound) {
		if p, perr := svc.pipe(ctx, job); !errors.Is(perr, tidemill.ErrNotFound) {
			return ofPipe(&p), perr
		}
	}
	if err != nil {
		return Status{}, err
	}
	judging, _ := jobrecord.Judging(ctx, svc.cfg.Sessions, a.Spec.Model) // the rest is said without it
	return svc.statusOf(ctx, &a, judging, false)
}

// statusOf returns how the job of a record stands. judging is what its model's judge says, or nil. quick takes the leader's and the judge's
// word for which records are the newest, and so does not search the store for gaps.
func (svc *Service) statusOf(ctx context.Context, a *tidemill.Assignment, judging *wire.Judging, quick bool) (Status, error) {
	job := a.Job
	st := Status{
		Job: a.Job, Model: a.Spec.Model, Topic: a.Spec.Stream.Topic, State: a.State, Reason: a.Reason, Generation: a.Generation,
		Shards: map[string]int{}, Origins: a.Origins, Choice: a.Spec.Choice,
	}
	st.Judging = tidemill.JobOver(a.State) && svc.Busy(a.Job)
	live, unknown := svc.cfg.Leader.Live(a.Job)
	if st.Trouble = unknown; unknown != "" {
		return st, nil
	}
	st.Partitions, st.Lanes = owners(a)
	for _, o := range a.Shards {
		st.Shards[o.Member]++
	}
	chain, err := snapshot.Snapshots(svc.cfg.Bucket, job)
	if err != nil {
		return st, err
	}
	var known *wire.SnapshotSummary
	if quick && live != nil {
		known = live.Snapshot
	}
	newest, m, err := newestSnapshot(ctx, chain, a.Lineage, known)
	if err := st.damaged(err); err != nil {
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
	c, err := registry.ServingFrom(ctx, svc.cfg.Bucket, a.Spec.Model, record)
	if err != nil {
		return st, err
	}
	if c != nil {
		st.ChampionAt = c.At
		if st.Constant = c.Constant; c.Constant == nil {
			st.Champion, st.Provisional = c.Version, c.Provisional
		}
	}
	st.Gate = svc.verdicts(ctx, a.Spec.Model, c, judging, !tidemill.JobOver(a.State))
	var drift []wire.Notice
	if judging != nil {
		st.Served, st.Live, drift = judging.Served, judging.Live, judging.Drift
	}
	if st.Served, err = registry.Served(ctx, svc.cfg.Bucket, a.Spec.Model, c, st.Served); err != nil {
		return st, err
	}
	if a.State == tidemill.JobRunning || a.State == tidemill.JobPaused {
		asked := false
		if owner := a.Shards; len(owner) > 0 {
			home := a.Members[owner[tidemill.HomeShard(len(owner))].Member]
			if ps, err := svc.cfg.PS(ctx, home); err == nil {
				if s, err := ps.Status(ctx, job); err == nil && s.Ready && s.Generation == a.Generation {
					st.Examples, asked = s.Examples, true
					now, _ := svc.cfg.Leader.Live(a.Job) // after the server's answer, so that it knows the ranks in it
					if cut := now.Trained(a, &s); cut != nil {
						st.Behind = source.Behind(ctx, a, cut, func(ctx context.Context, topic string) (source.Info, error) {
							return source.InfoOf(ctx, svc.cfg.Source, a, topic)
						})
					}
					st.BadRows, st.Bad.Counts = 0, s.BadCounts
					for cause, n := range s.BadCounts {
						if !tidemill.PassedOver(cause) {
							st.BadRows += n
						}
					}
					if st.Validation, err = progress.Load(s.Progress); err != nil {
						st.Validation = nil
					}
				}
			}
		}
		if !asked {
			if now, err := svc.record(ctx, job); err == nil && now.State != a.State {
				return svc.Status(ctx, job) // it has ended meanwhile, and the snapshot above was not its last one
			}
		}
	}
	svc.badStatus(ctx, &st, a, live)
	st.Gradients = svc.gradients(ctx, a)
	if live != nil {
		st.Notices, st.Lag, st.Waits, st.Blocked = live.Notices, live.Lag, live.Waits, live.Blocked
		if live.ShardsOf == a.Generation && (a.State == tidemill.JobRunning || a.State == tidemill.JobPaused) {
			st.ShardLoads, st.PSLoads = live.Shards, psLoads(live.Shards)
		}
	}
	st.Notices = withDrift(st.Notices, drift)
	if st.State == tidemill.JobRunning && st.Examples == 0 && len(st.Bad.Counts) > 0 {
		st.Notices = append(slices.Clone(st.Notices), wire.Notice{Kind: wire.NoticeUnusable, What: progress.NoUsableRow(&a.Spec, st.Bad.Counts)})
	}
	if st.Validation == nil && newest != nil {
		if m == nil {
			m, err = snapshot.ReadManifest(ctx, chain, newest.Number)
		}
		if err == nil {
			st.Validation, err = validation(ctx, svc.cfg.Bucket, m)
		}
		if err := st.damaged(err); err != nil {
			return st, err
		}
	}
	if st.Validation != nil {
		st.Progress = st.Validation.Total()
		st.Recent = st.Validation.Recent(progress.RecentExamples)
		if why := progress.Ailing(&a.Spec, st.Recent, st.Bad.Counts); why != "" {
			st.Notices = append(slices.Clone(st.Notices), wire.Notice{Kind: wire.NoticeLoss, What: why})
		}
	}
	return st, nil
}

// owners returns Status.Partitions and Status.Lanes.
func owners(a *tidemill.Assignment) (partitions, lanes []string) {
	for _, o := range a.Partitions {
		partitions = append(partitions, o.Member)
	}
	parts := order.PartsOf(a)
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

// newestSnapshot returns the newest snapshot of a lineage, or nil. If the leader has named it (known) and its manifest is intact, the
// manifest is not decoded, and m is nil.
func newestSnapshot(ctx context.Context, chain *snapshot.Chain, lineage string, known *wire.SnapshotSummary) (s *wire.SnapshotSummary, m *snapshot.Manifest, err error) {
	if known != nil && known.Lineage == lineage {
		if record, err := chain.Read(ctx, known.Number); err == nil && snapshot.CheckSeal(record) == nil {
			return known, nil, nil
		}
		chain.Saw(known.Number) // so that Latest reports a manifest that is missing
	}
	if _, m, err = snapshot.Latest(ctx, chain); m == nil || m.Lineage != lineage { // else of an earlier job of this name
		return nil, nil, err
	}
	return wire.Summarize(m), m, nil
}

// validation reads the progressive validation that a snapshot holds.
func validation(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest) (*progress.State, error) {
	v := m.Spec.Shards
	sink := &auxSink{}
	home := tidemill.HomeShard(v)
	if err := snapshot.ReadParts(ctx, b, m.Parts, m.Layout, func(s int) bool { return s == home }, sink); err != nil {
		return nil, err
	}
	return sink.progress, nil
}

type auxSink struct{ progress *progress.State }

func (*auxSink) Rows(int, int, []uint64, []float32) error { return nil }
func (*auxSink) Block(int, snapshot.Block) error          { return nil }

func (s *auxSink) Aux(_ int, name string, data []byte) (err error) {
	if name == snapshot.AuxProgress {
		s.progress, err = progress.Load(data)
	}
	return err
}

// PSLoad sums up the shards of one ps.
type PSLoad struct {
	PS            string   `json:"ps"`
	Shards        int      `json:"shards"`
	Rows          int64    `json:"rows"`
	RowsPerSecond *float64 `json:"rows_per_second"` // nil: of some shard it is not known yet
}

func psLoads(shards []wire.ShardRate) []PSLoad {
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
