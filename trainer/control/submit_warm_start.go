package control

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/warmstart"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/jobs"
)

// servingVersion returns the number of the model's serving version, or tidemill.ErrNotFound.
func (svc *Service) servingVersion(ctx context.Context, model string) (int64, error) {
	rec, err := registry.Serving(ctx, svc.cfg.Bucket, model)
	if err != nil {
		return 0, err
	}
	if rec == nil || len(rec.Constant) > 0 {
		return 0, fmt.Errorf("model %q has no published version yet: %w", model, tidemill.ErrNotFound)
	}
	return rec.Version, nil
}

// warmStartManifest resolves From.Name to a snapshot's manifest. If name refers to a savepoint, it also returns the savepoint's
// label.
func (svc *Service) warmStartManifest(ctx context.Context, name, own string) (m *snapshot.Manifest, label string, err error) {
	if mod, version, ok := strings.Cut(name, "@"); ok {
		n, err := registry.ParseVersion(strings.TrimPrefix(version, "v"))
		if err != nil {
			return nil, "", err
		}
		if n == 0 {
			if n, err = svc.servingVersion(ctx, mod); err != nil {
				return nil, "", err
			}
		}
		v, err := registry.ReadVersionMetadata(ctx, svc.cfg.Bucket, mod, n)
		if err != nil {
			return nil, "", err
		}
		if v.Imported() {
			return nil, "", tidemill.Invalid("version %d of model %q was imported from a file, and holds no training state for a warm start", "read the file in a column of the job: columns: [{name: base, score: FILE}]", n, mod)
		}
		m, err := svc.readSnapshotManifest(ctx, v.Job, v.Snapshot)
		if err == nil && (m.Lineage != v.Lineage || m.Digest.String() != v.Digest) {
			err = fmt.Errorf("snapshot %d of job %s is not the one that version %d was made from: %w", v.Snapshot, v.Job, n, tidemill.ErrNotFound)
		}
		return m, "", err
	}
	job, label, ok := strings.Cut(name, "/")
	if !ok {
		job, label = own, name
	}
	if n, err := strconv.ParseInt(label, 10, 64); err == nil && ok {
		m, err := svc.readSnapshotManifest(ctx, job, n)
		return m, "", err
	}
	s, err := snapshot.ReadSavepoint(ctx, svc.cfg.Bucket, job, label)
	if err != nil {
		return nil, "", err
	}
	m, err = svc.readSnapshotManifest(ctx, job, s.Snapshot)
	if err == nil && m.Lineage != s.Lineage {
		err = fmt.Errorf("snapshot %d of job %s is not the one that savepoint %s keeps: %w", s.Snapshot, job, label, tidemill.ErrCorrupt)
	}
	return m, label, err
}

// readSnapshotManifest reads a snapshot's manifest.
func (svc *Service) readSnapshotManifest(ctx context.Context, job string, number int64) (*snapshot.Manifest, error) {
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, job)
	if err != nil {
		return nil, err
	}
	m, err := snapshot.ReadManifest(ctx, chain, number)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, fmt.Errorf("snapshot %d of job %s does not exist or was deleted; use a savepoint to keep a snapshot: %w", number, job, tidemill.ErrNotFound)
	}
	if err == nil && m.Fence != nil {
		return nil, tidemill.Invalid("record %d of job %s is a fence and holds no state", "name the snapshot before it", number, job)
	}
	return m, err
}

// planWarmStartFrom plans the warm start of the job in doc from the snapshot m. The argument offsets is true if the job file
// gives explicit start offsets.
func (svc *Service) planWarmStartFrom(ctx context.Context, doc *spec.Document, topic source.Topic, info source.Info, m *snapshot.Manifest, offsets bool) (*warmstart.Plan, error) {
	from, err := warmstart.Compile(ctx, svc.cfg.Bucket, m)
	if err != nil {
		return nil, fmt.Errorf("the snapshot's own spec: %w", err)
	}
	to, err := model.CompileFromStore(ctx, svc.cfg.Bucket, doc.Spec, info.Schema, engine.Options{})
	if err != nil {
		return nil, err
	}
	source := warmstart.Source{Model: from, Topic: m.StreamTopic, Identity: m.StreamIdentity, Cut: m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins)}
	if m.Ancestor != nil {
		source.Retired = m.Ancestor.Retired
	}
	var seam *warmstart.Seam
	if m.StreamTopic != doc.Spec.Stream.Topic || m.StreamIdentity != info.Identity {
		if seam, err = svc.compareWithHistory(ctx, follow.NewJobTopic(topic, info, doc.Spec), doc.Spec, m); err != nil {
			return nil, err
		}
	}
	// In a statement with a join, stream.from belongs to the pipe, and the job reads all rows that the pipe writes.
	says := offsets || doc.Says("stream.from") || doc.Says("stream.from_event_time") || isPipeOfStatement(doc.Spec.Stream.Topic)
	p := warmstart.New(source, warmstart.TargetJob{
		Model: to, Topic: doc.Spec.Stream.Topic, Identity: info.Identity, First: info.First, Next: info.Next,
		Begin: tidemill.Cut(doc.Spec.Stream.Offsets), Says: says, Offsets: offsets, Seam: seam,
	})
	return p, p.Err()
}

// inheritExtraTopics makes a warm-started job continue to read the additional topics, such as replay topics, that the job of
// snapshot m was reading. It keeps that job's partition numbers, because a snapshot's state is indexed by them. Earlier
// bad rows no longer count against the bad-row budget. The argument next holds the end offsets of the main topic. On
// entry, a.Cut is indexed by that topic's partitions.
func (svc *Service) inheritExtraTopics(ctx context.Context, a *tidemill.Assignment, m *snapshot.Manifest, next tidemill.Cut) error {
	a.Pardon = tidemill.Pardon{Bad: m.Bad(), Read: m.Read()}
	begin := a.Cut
	read := make([]bool, len(begin))
	var origins []tidemill.Origin
	var end tidemill.Cut
	plain := true // true while each partition i of the topic is also partition i of the job
	for p, at := range m.Cut {
		o := tidemill.Origin{Topic: m.StreamTopic, Partition: p}
		if p < len(m.Origins) && m.Origins[p].Topic != "" {
			o = m.Origins[p]
		}
		o.Round, o.End = 0, 0
		if o.Topic == m.StreamTopic {
			o.First, read[o.Partition] = begin[o.Partition], true
			plain = plain && o.Partition == p
			end = append(end, next[o.Partition])
		} else {
			log, err := source.OpenSingleRowReader(ctx, svc.cfg.Source, &a.Spec.Stream, o)
			if err != nil {
				return fmt.Errorf("opening an additional topic that the snapshot's job reads: %w", err)
			}
			log.Close()
			if log.Info.Identity != o.Identity || at < log.Info.First[o.Partition] || at > log.Info.Next[o.Partition] {
				return tidemill.Invalid("topic %q, which the snapshot's job also reads, no longer holds the rows after the snapshot", "start from a later snapshot", o.Topic)
			}
			o.First, plain = at, false
			end = append(end, log.Info.Next[o.Partition])
			if m.Job != a.Job {
				o.End = end[p] // rows that the other job replays from now on do not belong to this job
			}
		}
		origins = append(origins, o)
	}
	for p, was := range read {
		if !was {
			plain = plain && p == len(origins)
			origins = append(origins, tidemill.Origin{Topic: m.StreamTopic, Partition: p, First: begin[p]})
			end = append(end, next[p])
		}
	}
	if plain {
		return nil
	}
	a.Origins, a.Cut = origins, nil
	for _, o := range origins {
		a.Cut = append(a.Cut, o.First)
	}
	if a.Spec.Train.End != nil {
		a.Spec.Train.End = end
	}
	return nil
}

// checkDroppedStateAccepted returns an error that lists everything the warm start would drop, unless yes is set.
func checkDroppedStateAccepted(p *warmstart.Plan, yes bool) error {
	losses := p.Losses()
	if len(losses) == 0 || yes {
		return nil
	}
	var lines []string
	for _, i := range losses {
		lines = append(lines, i.String())
	}
	return tidemill.Invalid("this would be lost:\n%s", "agree with --yes", strings.Join(lines, "\n"))
}

// writeFirstSnapshot writes the first snapshot of a warm-started job, by applying the plan p to the snapshot m. It then updates the
// job record a to start from the new snapshot. The job must not be running.
func (svc *Service) writeFirstSnapshot(ctx context.Context, a *tidemill.Assignment, m *snapshot.Manifest, label string, p *warmstart.Plan) (*snapshot.Manifest, error) {
	b := svc.cfg.Bucket
	if label == "" {
		// A temporary savepoint protects the snapshot from garbage collection while it is read.
		var nonce [4]byte
		_, _ = rand.Read(nonce[:])
		s, err := snapshot.NewSavepoint(ctx, b, m, "start-"+hex.EncodeToString(nonce[:]), svc.cfg.Member, "job "+a.Job+" starts from it", time.Now())
		if err != nil {
			return nil, err
		}
		defer func() {
			if err := snapshot.DeleteSavepoint(context.WithoutCancel(ctx), b, s.Job, s.Name); err != nil {
				svc.log.Warn("could not delete the temporary savepoint of a warm start", "job", s.Job, "savepoint", s.Name, "err", err)
			}
		}()
	}
	return svc.commitFirstSnapshot(ctx, a, func(name snapshot.PartBlobNaming) (*snapshot.Manifest, error) {
		parts, err := p.Write(ctx, b, m, name)
		if err != nil {
			return nil, err
		}
		first := p.Manifest(m, parts)
		first.Ancestor.Savepoint = label
		if p.ContinuesSameStream() {
			if m.Ancestor != nil {
				first.Ancestor.Lines = slices.Clone(m.Ancestor.Lines)
			}
			first.Ancestor.Lines = append(first.Ancestor.Lines, jobs.Line{Job: m.Job, Lineage: m.Lineage, Cut: m.Cut.Clone()})
			first.BadCounts = m.BadCounts
		}
		return first, nil
	})
}

// commitFirstSnapshot commits the first snapshot of a job that is not running yet, and updates the job record a to start from
// it. write writes the snapshot's parts and returns their manifest. It is called again if the snapshot's number is taken.
func (svc *Service) commitFirstSnapshot(ctx context.Context, a *tidemill.Assignment, write func(snapshot.PartBlobNaming) (*snapshot.Manifest, error)) (*snapshot.Manifest, error) {
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, a.Job)
	if err != nil {
		return nil, err
	}
	for {
		last, generation, err := lastChainNumberAndGeneration(ctx, chain)
		if err != nil {
			return nil, err
		}
		first, err := write(snapshot.PartBlobNaming{Job: a.Job, Number: last + 1, Generation: generation, Member: "from-" + a.Lineage})
		if err != nil {
			return nil, err
		}
		first.Job, first.Lineage, first.Number, first.Generation, first.Schema, first.Created = a.Job, a.Lineage, last+1, generation, a.Schema, time.Now().UTC()
		first.Cut, first.Origins = a.Cut.Clone(), a.Origins
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		cctx, stop := contextIgnoringCancel(ctx)
		err = snapshot.CommitManifest(cctx, chain, first)
		stop()
		if errors.Is(err, tidemill.ErrExists) {
			continue // another writer took this snapshot number first
		}
		if err != nil {
			return nil, err
		}
		a.Snapshot, a.Cut, a.Round, a.Examples = first.Number, first.Cut.Clone(), first.Round, first.Examples
		return first, nil
	}
}

// lastChainNumberAndGeneration returns the number of the chain's last record and an upper bound on its generation. Each damaged record at
// the end of the chain is assumed to have raised the generation by one, as a fence record does.
func lastChainNumberAndGeneration(ctx context.Context, chain *snapshot.Chain) (last int64, generation uint64, err error) {
	last, _, err = chain.Last(ctx)
	if err != nil || last == 0 {
		return 0, 0, err
	}
	for n := last; n > 0; n-- {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		if errors.Is(err, tidemill.ErrCorrupt) {
			generation++
			continue
		}
		if errors.Is(err, tidemill.ErrNotFound) && n < last { // every remaining record is damaged
			break
		}
		if err != nil {
			return 0, 0, err
		}
		generation += m.Generation
		if m.Fence != nil {
			generation += max(m.Generation, m.Fence.Generation) - m.Generation
		}
		break
	}
	return last, generation, nil
}

// startOffsets returns the offset at which training began in each partition of a snapshot's job. If that job continued
// another one, these are the offsets of the first job.
func startOffsets(m *snapshot.Manifest) tidemill.Cut {
	a := tidemill.Assignment{Spec: m.Spec, Origins: m.Origins}
	first := make(tidemill.Cut, len(m.Cut))
	for p := range first {
		first[p] = a.Origin(p).First
		if p < len(m.Spec.Train.Begun) {
			first[p] = m.Spec.Train.Begun[p]
		}
	}
	return first
}
