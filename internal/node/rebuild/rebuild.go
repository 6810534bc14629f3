package rebuild

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/numerics"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// Outcomes of a rebuild.
const (
	Same       = "same"
	Different  = "different"
	Impossible = "impossible" // the version cannot be rebuilt; Result.Why gives the reason
)

// Nearest, as Config.Since, starts from the nearest snapshot before the version.
const Nearest = int64(-1)

// Config configures Run. The caller owns Store, Source and Scratch.
type Config struct {
	Store   *blob.Bucket
	Source  source.Stream
	Scratch *blob.Bucket // empty bucket for the copied snapshot and the rebuilt files
	Model   string
	Version int64
	// Since is the number of the snapshot to start from, 0 for the job's beginning, or Nearest.
	Since  int64
	Slots  int // number of batches computed concurrently; 0 means one for each core
	Logger *slog.Logger
	// Progress, if set, is called with the number of rows retrained so far and the total.
	Progress func(done, all int64)
}

// Result is the outcome of a rebuild.
type Result struct {
	Model    string `json:"model"`
	Version  int64  `json:"version"`
	Outcome  string `json:"outcome"`
	Why      string `json:"why,omitempty"`
	Job      string `json:"job"`
	Lineage  string `json:"lineage"`
	Snapshot int64  `json:"snapshot"` // number of the snapshot from which the version was made
	// Since is the snapshot from which retraining started, or 0 if it started from the job's beginning.
	Since     int64    `json:"since"`
	Rounds    int64    `json:"rounds"`
	Rows      int64    `json:"rows"` // number of rows replayed
	Examples  int64    `json:"examples"`
	Profile   string   `json:"profile"`
	Digest    string   `json:"digest"`            // digest of the stored version
	Rebuilt   string   `json:"rebuilt,omitempty"` // digest of the rebuilt state
	Files     []File   `json:"files,omitempty"`
	Seconds   float64  `json:"seconds"`
	Here      []string `json:"profiles_here"` // numeric profiles that this process offers
	RowsPerS  float64  `json:"rows_per_second"`
	Snapshots int      `json:"snapshots"` // number of manifests whose schedules were replayed
}

// File is the comparison result for one file of the version.
type File struct {
	Kind    string `json:"kind"`
	Table   string `json:"table,omitempty"`
	SHA256  string `json:"sha256"` // checksum of the stored file; empty if the stored version lacks it
	Rebuilt string `json:"rebuilt"`
	Same    bool   `json:"same"`
	// Note explains why a file counts as the same although its bytes differ.
	Note string `json:"note,omitempty"`
}

// notRebuildableError is an error that gives the reason why a version cannot be rebuilt.
type notRebuildableError struct{ why string }

func (e *notRebuildableError) Error() string { return e.why }

func notRebuildablef(format string, args ...any) error {
	return &notRebuildableError{fmt.Sprintf(format, args...)}
}

// Run rebuilds a version and compares it with the stored one. A version that differs or cannot be rebuilt is reported
// in the Result, not as an error. Run returns tidemill.ErrNotFound if the version does not exist.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	v, err := registry.ReadVersionMetadata(ctx, cfg.Store, cfg.Model, cfg.Version)
	if err != nil {
		return nil, err
	}
	r := &Result{
		Model: v.Model, Version: v.Number, Job: v.Job, Lineage: v.Lineage, Snapshot: v.Snapshot, Since: cfg.Since,
		Examples: v.Examples, Profile: v.Profile, Digest: v.Digest,
	}
	begin := time.Now()
	err = r.rebuildVersion(ctx, &cfg, v)
	r.Seconds = time.Since(begin).Seconds()
	if no := (*notRebuildableError)(nil); errors.As(err, &no) {
		r.Outcome, r.Why = Impossible, no.why
		return r, nil
	}
	return r, err
}

func (r *Result) rebuildVersion(ctx context.Context, cfg *Config, v tidemill.Version) error {
	last, err := versionSnapshotManifest(ctx, cfg.Store, v)
	if err != nil {
		return err
	}
	schema, err := model.DecodeSchema(last.Schema)
	if err != nil {
		return err
	}
	r.Here = model.Profiles()
	if !slices.Contains(r.Here, last.Profile) {
		remedy := "rebuild where that profile is offered"
		if numerics.OnEngineGPU(last.Profile) {
			remedy = "rebuild on a machine with that GPU, and set " + engine.DeviceEnvironment + "=" + tidemill.DeviceCUDA
		}
		return notRebuildablef("the numeric profile differs: the version was trained with %s, and this process offers %s; %s", last.Profile, strings.Join(r.Here, ", "), remedy)
	}
	if _, err := model.CompileFromStore(ctx, cfg.Store, &last.Spec, schema, engine.Options{Profile: last.Profile}); err != nil {
		return err
	}
	if last.GraphSnapshot() == last.Number {
		return r.rebuildTrainedGraph(ctx, cfg, v, last)
	}
	path, err := findSnapshotRange(ctx, cfg.Store, last, cfg.Since)
	if err != nil {
		return err
	}
	r.Snapshots = len(path.manifests)
	r.Since = 0
	if path.base != nil {
		r.Since = path.base.Number
	}
	if err := checkRowsRetained(ctx, cfg.Source, path); err != nil {
		return err
	}
	if err := path.loadRowOrder(ctx, cfg.Store); err != nil {
		return err
	}
	r.Rounds, r.Rows = path.countRoundsAndRows()
	if path.base != nil {
		if err := copySnapshot(ctx, cfg, path.base); err != nil {
			return err
		}
	}
	begin := time.Now()
	made, err := retrainRounds(ctx, cfg, path)
	if err != nil {
		return err
	}
	if s := time.Since(begin).Seconds(); s > 0 {
		r.RowsPerS = math.Round(float64(r.Rows) / s)
	}
	return r.compareWithStoredVersion(ctx, cfg, v, made)
}

// rebuildTrainedGraph rebuilds the version of a graph file's trained model from m, the job's first snapshot. There are no rows to
// train again.
func (r *Result) rebuildTrainedGraph(ctx context.Context, cfg *Config, v tidemill.Version, m *snapshot.Manifest) error {
	r.Since = m.Number
	if err := copySnapshot(ctx, cfg, m); err != nil {
		return err
	}
	if err := copyStoredFiles(ctx, cfg, &m.Spec); err != nil {
		return err
	}
	return r.compareWithStoredVersion(ctx, cfg, v, m)
}

// copyStoredFiles copies the graph and model files of a spec to the scratch bucket.
func copyStoredFiles(ctx context.Context, cfg *Config, s *tidemill.Spec) error {
	for _, sum := range s.Stored() {
		data, err := snapshot.ReadGraphFile(ctx, cfg.Store, sum)
		if err == nil {
			_, err = snapshot.WriteGraph(ctx, cfg.Scratch, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// versionSnapshotManifest returns the manifest of the snapshot from which a version was made.
func versionSnapshotManifest(ctx context.Context, b *blob.Bucket, v tidemill.Version) (*snapshot.Manifest, error) {
	m, err := readLineageManifest(ctx, b, v.Job, v.Snapshot, v.Lineage)
	if err != nil {
		return nil, err
	}
	if m.Digest.String() != v.Digest {
		return nil, notRebuildablef("snapshot %d of job %s has digest %s, but the version was made from digest %s", m.Number, m.Job, m.Digest, v.Digest)
	}
	if m.Spec.Train.Staleness != 0 {
		return nil, notRebuildablef("the job trained with staleness %d: its bits depend on timing, and only staleness 0 can be repeated", m.Spec.Train.Staleness)
	}
	return m, nil
}

// readLineageManifest reads manifest n of a job, and checks that it belongs to the given lineage.
func readLineageManifest(ctx context.Context, b *blob.Bucket, job string, n int64, lineage string) (*snapshot.Manifest, error) {
	chain, err := snapshot.ManifestChain(b, job)
	if err != nil {
		return nil, err
	}
	m, err := snapshot.ReadManifest(ctx, chain, n)
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		return nil, notRebuildablef("the manifest of snapshot %d of job %s was collected, and with it the schedule of its rounds; a savepoint before it keeps them for %d snapshots", n, job, snapshot.ArchiveAfter)
	case errors.Is(err, tidemill.ErrCorrupt):
		return nil, notRebuildablef("the manifest of snapshot %d of job %s is damaged: %v", n, job, err)
	case err != nil:
		return nil, err
	case m.Fence != nil || m.Lineage != lineage:
		return nil, notRebuildablef("snapshot %d of job %s does not belong to the version's lineage, %s", n, job, lineage)
	}
	return m, nil
}

// snapshotRange is the training to replay: a base snapshot to restore, and the later manifests up to the version's, oldest
// first. base is nil if the replay starts from the initial state.
type snapshotRange struct {
	base      *snapshot.Manifest
	manifests []*snapshot.Manifest
	order     *order.SpanQueue // recorded order of the rows to replay; nil if the job has no lanes
}

func (p *snapshotRange) lastManifest() *snapshot.Manifest { return p.manifests[len(p.manifests)-1] }

// findSnapshotRange follows parent links from the version's snapshot back to snapshot number since, or to the nearest complete
// snapshot.
func findSnapshotRange(ctx context.Context, b *blob.Bucket, last *snapshot.Manifest, since int64) (*snapshotRange, error) {
	if since >= last.Number {
		return nil, notRebuildablef("snapshot %d does not lie before the version's, %d", since, last.Number)
	}
	p := &snapshotRange{}
	for m := last; ; {
		if m.Profile != last.Profile {
			return nil, notRebuildablef("the numeric profile changed during training: snapshot %d was trained with %s, and the version with %s; start from a later snapshot", m.Number, m.Profile, last.Profile)
		}
		if m.Release != tidemill.Release {
			return nil, errOtherRelease(m, last)
		}
		p.manifests = slices.Insert(p.manifests, 0, m)
		if m.Parent == 0 {
			if m.Ancestor != nil {
				return nil, notRebuildablef("the version was made from the first snapshot of a warm start, which was converted, not trained")
			}
			if since > 0 {
				return nil, notRebuildablef("snapshot %d is not an ancestor of the version", since)
			}
			return p, nil
		}
		parent, err := readLineageManifest(ctx, b, last.Job, m.Parent, last.Lineage)
		if err != nil {
			return nil, err
		}
		converted := parent.Parent == 0 && parent.Ancestor != nil // a snapshot converted from another one counts as the job's beginning
		switch {
		case since > parent.Number:
			return nil, notRebuildablef("snapshot %d is not an ancestor of the version", since)
		case since == parent.Number || since == Nearest || converted:
			ok, missing, err := hasAllBlobs(ctx, b, parent)
			if err != nil {
				return nil, err
			}
			if ok {
				p.base = parent
				return p, nil
			}
			if since == parent.Number || converted {
				return nil, notRebuildablef("snapshot %d is not whole any more: %s was collected", parent.Number, missing)
			}
		}
		m = parent
	}
}

// errOtherRelease returns the error for snapshot m, whose rounds another release has trained. last is the version's snapshot.
func errOtherRelease(m, last *snapshot.Manifest) error {
	if m == last {
		return notRebuildablef("the release differs: the version was trained by %s, and this is %s; rebuild it with release %[1]s", m.Release, tidemill.Release)
	}
	return notRebuildablef("the release changed during training: snapshot %d was trained by %s, and the version by %s; start from that snapshot or a later one",
		m.Number, m.Release, last.Release)
}

// hasAllBlobs reports whether all blobs of a snapshot exist, and otherwise names a missing one. Their contents are
// verified later, when they are read.
func hasAllBlobs(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest) (ok bool, missing string, err error) {
	if err := snapshot.CheckNotGarbageCollected(ctx, b, m.Job, m.Number); errors.Is(err, tidemill.ErrNotFound) {
		return false, "its state", nil
	} else if err != nil {
		return false, "", err
	}
	for _, part := range m.Parts {
		for _, info := range part.Blobs {
			ok, err := b.Exists(ctx, info.Name)
			if err != nil {
				return false, "", fmt.Errorf("look for blob %s: %w: %w", info.Name, tidemill.ErrUnavailable, err)
			}
			if !ok {
				return false, info.Name, nil
			}
		}
	}
	return true, "", nil
}

// checkRowsRetained verifies that the topics still hold all rows to be replayed.
func checkRowsRetained(ctx context.Context, s source.Stream, p *snapshotRange) error {
	last := p.lastManifest()
	from, err := p.readStartOffsets()
	if err != nil {
		return err
	}
	topics := map[string]source.Info{}
	for i, at := range from {
		o := tidemill.Origin{Topic: last.StreamTopic, Partition: i}
		if i < len(last.Origins) && last.Origins[i].Topic != "" {
			o = last.Origins[i]
		}
		info, known := topics[o.Topic]
		if !known {
			if info, err = jobTopicInfo(ctx, s, &last.Spec.Stream, o.Topic); err != nil {
				return err
			}
			topics[o.Topic] = info
		}
		identity := o.Identity
		if o.Topic == last.StreamTopic {
			identity = last.StreamIdentity
		}
		switch q := o.Partition; {
		case info.Identity != identity:
			return notRebuildablef("topic %q was made again after the version was trained, so its rows differ", o.Topic)
		case q >= info.Partitions:
			return notRebuildablef("the job read partition %d of topic %q, which has only %d partitions", q, o.Topic, info.Partitions)
		case at == last.Cut[i]: // no rows of this partition are replayed
		case at < info.First[q]:
			return notRebuildablef("the stream no longer holds the rows: those of partition %d at offsets %d to %d were dropped", i, at, min(info.First[q], last.Cut[i])-1)
		case last.Cut[i] > info.Next[q]:
			return notRebuildablef("partition %d ends at offset %d, before the version's %d: rows were lost", i, info.Next[q], last.Cut[i])
		}
	}
	return nil
}

func jobTopicInfo(ctx context.Context, s source.Stream, spec *tidemill.StreamSpec, name string) (source.Info, error) {
	topic, err := source.OpenJobTopic(ctx, s, spec, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return source.Info{}, notRebuildablef("topic %q does not exist any more", name)
	}
	if err != nil {
		return source.Info{}, err
	}
	defer topic.Close()
	return topic.Info(ctx)
}

// trainingStartOffsets returns the offset from which to train each lane or partition (see order.PartitionLaneMap), with as many entries as the
// last snapshot has. It verifies that the recorded schedule leads from there to that snapshot's offsets without a gap.
func (p *snapshotRange) trainingStartOffsets() (tidemill.Cut, error) {
	from, round := p.startCut(), int64(0)
	if p.base != nil {
		round = p.base.Round
	}
	end := order.Start(assignmentAtSnapshot(p.lastManifest()))
	if len(p.lastManifest().Lanes) > 0 {
		from = order.Start(p.startAssignment())
	}
	at := from.Clone()
	for _, m := range p.manifests {
		for _, run := range m.Schedule {
			if run.Round != round+1 {
				return nil, notRebuildablef("the schedule of snapshot %d continues with round %d after round %d", m.Number, run.Round, round)
			}
			round += run.Rounds
			for _, s := range run.Steps {
				for s.Partition >= len(at) { // a partition that was added later starts at its first recorded batch
					from, at = append(from, s.First), append(at, s.First)
				}
				if s.First != at[s.Partition] || s.Next-s.First != s.Rows*run.Rounds {
					return nil, notRebuildablef("the schedule of snapshot %d continues partition %d at offset %d instead of %d", m.Number, s.Partition, s.First, at[s.Partition])
				}
				at[s.Partition] = s.Next
			}
		}
		if round != m.Round {
			return nil, notRebuildablef("the schedule of snapshot %d ends with round %d, but the snapshot is at round %d", m.Number, round, m.Round)
		}
	}
	for i := len(at); i < len(end); i++ {
		from, at = append(from, end[i]), append(at, end[i])
	}
	if !slices.Equal(at, end) {
		return nil, notRebuildablef("the schedule ends at %v, but the version's cut is %v", []int64(at), []int64(end))
	}
	return from, nil
}

// countRoundsAndRows returns the number of rounds and rows to replay.
func (p *snapshotRange) countRoundsAndRows() (rounds, rows int64) {
	for _, m := range p.manifests {
		for _, run := range m.Schedule {
			rounds += run.Rounds
			for _, s := range run.Steps {
				rows += s.Rows * run.Rounds
			}
		}
	}
	return rounds, rows
}

// copySnapshot copies a snapshot to the scratch bucket. A savepoint pins it during the copy, unless this process has
// only read access.
func copySnapshot(ctx context.Context, cfg *Config, m *snapshot.Manifest) error {
	var nonce [4]byte
	_, _ = rand.Read(nonce[:])
	s, err := snapshot.NewSavepoint(ctx, cfg.Store, m, "rebuild-"+hex.EncodeToString(nonce[:]), "rebuild", fmt.Sprintf("version %d of %s is being rebuilt", cfg.Version, cfg.Model), time.Now())
	switch {
	case errors.Is(err, tidemill.ErrDenied):
	case errors.Is(err, tidemill.ErrNotFound):
		return notRebuildablef("%v", err)
	case err != nil:
		return err
	default:
		defer func() {
			if err := snapshot.DeleteSavepoint(context.WithoutCancel(ctx), cfg.Store, s.Job, s.Name); err != nil {
				cfg.Logger.Warn("the rebuild's temporary savepoint could not be deleted", "job", s.Job, "savepoint", s.Name, "err", err)
			}
		}()
	}
	chain, err := snapshot.ManifestChain(cfg.Store, m.Job)
	if err != nil {
		return err
	}
	names := []string{m.RecordName(chain)}
	for _, part := range m.Parts {
		for _, info := range part.Blobs {
			names = append(names, info.Name)
		}
	}
	for _, name := range names {
		if err := snapshot.Copy(ctx, cfg.Scratch, cfg.Store, name); err != nil {
			if errors.Is(err, tidemill.ErrNotFound) {
				return notRebuildablef("%s was collected during the rebuild", name)
			}
			return err
		}
	}
	if err := snapshot.VerifyDigest(ctx, cfg.Scratch, m); errors.Is(err, tidemill.ErrCorrupt) {
		return notRebuildablef("snapshot %d is damaged, start from an earlier one: %v", m.Number, err)
	} else if err != nil {
		return err
	}
	return nil
}

// compareWithStoredVersion exports a version from the rebuilt snapshot, and compares its files with the stored version's.
func (r *Result) compareWithStoredVersion(ctx context.Context, cfg *Config, v tidemill.Version, made *snapshot.Manifest) error {
	r.Rebuilt = made.Digest.String()
	stored, err := snapshot.ReadVersion(ctx, cfg.Store, v.Model, v.Number)
	if errors.Is(err, tidemill.ErrCorrupt) {
		r.Outcome, r.Why = Different, fmt.Sprintf("the version's own files are damaged: %v", err)
		return nil
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		what := "the same digest"
		if r.Rebuilt != r.Digest {
			what = "a different digest"
		}
		return notRebuildablef("the version's files were collected and cannot be compared; the retrained state has %s", what)
	}
	if err != nil {
		return err
	}
	files, err := snapshot.BuildVersion(ctx, cfg.Scratch, made)
	if err != nil {
		return err
	}
	files.Version = stored.Version
	if len(stored.Probes.Rows) > 0 {
		files.Probes.Rows = stored.Probes.Rows
		if files.Probes.Expected, err = predictProbes(files); err != nil {
			return err
		}
	}
	if err := snapshot.WriteVersion(ctx, cfg.Scratch, files); err != nil {
		return err
	}
	want, err := fullVersionBlobs(ctx, cfg, stored)
	if err != nil {
		return err
	}
	got, err := snapshot.VersionBlobs(ctx, cfg.Scratch, v.Model, v.Number)
	if err != nil {
		return err
	}
	same := r.Rebuilt == r.Digest
	for _, w := range want {
		f := File{Kind: w.Kind, Table: w.Table, SHA256: w.SHA256}
		if i := slices.IndexFunc(got, func(g snapshot.Blob) bool { return g.Kind == w.Kind && g.Table == w.Table }); i >= 0 {
			f.Rebuilt = got[i].SHA256
			got = slices.Delete(got, i, i+1)
		}
		f.Same = f.SHA256 == f.Rebuilt
		if tolerance := predict.ProbeTolerance(&files.Spec); !f.Same && f.Kind == snapshot.KindExpected && withinTolerance(stored.Probes.Expected, files.Probes.Expected, tolerance) {
			// The expected predictions for the version's sample rows are not part of the trained state. The
			// trainer computed them with its own machine's instruction set, so they may differ slightly.
			f.Same, f.Note = true, fmt.Sprintf("predictions for the probe rows agree within %s", numtext.Exact(tolerance))
		}
		same = same && f.Same
		r.Files = append(r.Files, f)
	}
	for _, g := range got {
		r.Files = append(r.Files, File{Kind: g.Kind, Table: g.Table, Rebuilt: g.SHA256})
		same = false
	}
	r.Outcome = Same
	if !same {
		r.Outcome = Different
		r.Why = "the digest differs"
		if r.Rebuilt == r.Digest {
			r.Why = "the state is the same, but the exported files differ"
		}
	}
	return nil
}

// fullVersionBlobs returns the files of a stored version. If the version was stored as differences from earlier versions, it
// returns the files of the equivalent full version, because the differences depend on those versions.
func fullVersionBlobs(ctx context.Context, cfg *Config, stored *snapshot.VersionFiles) ([]snapshot.Blob, error) {
	m, err := snapshot.ReadVersionManifest(ctx, cfg.Store, stored.Version.Model, stored.Version.Number)
	if err != nil {
		return nil, err
	}
	if !m.Thin {
		return m.Blobs, nil
	}
	whole := *stored
	whole.Version.Number++ // the rebuilt version already uses this number in the scratch bucket
	if err := snapshot.WriteVersion(ctx, cfg.Scratch, &whole); err != nil {
		return nil, err
	}
	return snapshot.VersionBlobs(ctx, cfg.Scratch, whole.Version.Model, whole.Version.Number)
}

func withinTolerance(a, b []float32, tolerance float64) bool {
	return len(a) == len(b) && predict.MaxRelativeDiff(a, b) <= tolerance
}

// predictProbes returns a version's predictions for its probe rows.
func predictProbes(files *snapshot.VersionFiles) ([]float32, error) {
	m, err := predict.Load(files)
	if err != nil {
		return nil, err
	}
	rows, err := predict.DecodeRows(files.Probes.Rows)
	if err != nil {
		return nil, err
	}
	defer rows.Release()
	return m.PredictProbes(rows)
}
