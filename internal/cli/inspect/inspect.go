package inspect

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/backup"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Offline is the state of a job if no node can be reached and its snapshots do not show that it has finished.
const Offline = "offline"

// Report lists the contents of a store.
type Report struct {
	// Digest, Examples and State repeat the fields of the job if the store has exactly one.
	Digest   string   `json:"digest,omitempty"`
	Examples int64    `json:"examples,omitempty"`
	State    string   `json:"state,omitempty"`
	Jobs     []Job    `json:"jobs"`
	Models   []Model  `json:"models"`
	Verified bool     `json:"verified"`         // whether every file except those in LeftOver was compared with its checksum
	Damage   []string `json:"damage,omitempty"` // one sentence for each damaged item
	// Advice has one sentence on how to continue for each job whose newest snapshot is damaged.
	Advice []string `json:"advice,omitempty"`
	// LeftOver lists the files that no readable record refers to, if the store was verified. They come from failed
	// attempts or from a snapshot that is being written, and have no checksum.
	LeftOver []string `json:"left_over,omitempty"`
	// Checked counts the files that were compared with a checksum, when verifying.
	Checked int `json:"checked,omitempty"`
	// Unchecked describes the data outside the store that was not verified. The caller fills it in.
	Unchecked []string `json:"unchecked,omitempty"`
}

// Job describes the snapshots of one job. The other fields come from the newest snapshot.
type Job struct {
	Job   string `json:"job"`
	Model string `json:"model"`
	Topic string `json:"topic"`
	// State is finished for a bounded job whose last snapshot reaches its end, and Offline otherwise. inspectdir.AddJobStates
	// replaces it with the state that a node reports.
	State       string       `json:"state"`
	Digest      string       `json:"digest"`
	Examples    int64        `json:"examples"`
	Snapshot    int64        `json:"snapshot"`
	Generation  uint64       `json:"generation"`
	Cut         tidemill.Cut `json:"cut"`
	Lineage     string       `json:"lineage"`
	SpecHash    string       `json:"spec_hash"`
	WatermarkMS int64        `json:"watermark_ms,omitempty"`
	Snapshots   []Snapshot   `json:"snapshots"`
	// Intact is the number of the newest snapshot that passed verification. It is 0 if none did, or the store was not
	// verified.
	Intact int64 `json:"intact,omitempty"`
}

// Snapshot describes one of a job's numbered snapshot records.
type Snapshot struct {
	Number     int64        `json:"snapshot"`
	Fence      bool         `json:"fence,omitempty"` // whether the record only fences a former leader, and holds no snapshot
	Parent     int64        `json:"parent,omitempty"`
	Generation uint64       `json:"generation"`
	Cut        tidemill.Cut `json:"cut,omitempty"`
	Examples   int64        `json:"examples,omitempty"`
	Digest     string       `json:"digest,omitempty"`
	Bytes      int64        `json:"bytes,omitempty"`     // number of bytes that a restore reads
	Collected  bool         `json:"collected,omitempty"` // whether the snapshot's blobs were garbage-collected
	Created    time.Time    `json:"created"`
	Problem    string       `json:"problem,omitempty"`
}

// Model lists a model's versions and champion records.
type Model struct {
	Model     string              `json:"model"`
	Champion  int64               `json:"champion"` // number of the serving version; 0 if none serves
	Versions  []Version           `json:"versions"`
	Champions []tidemill.Champion `json:"champions"`
}

// Version is a version with the last decision on it.
type Version struct {
	tidemill.Version
	Decision string `json:"decision"`
	Reason   string `json:"reason"`
	By       string `json:"by,omitempty"`
	Retired  bool   `json:"retired,omitempty"` // whether the version's files were deleted
	Problem  string `json:"problem,omitempty"`
}

// Options holds the settings of ScanStore.
type Options struct {
	Verify bool
	// Progress, if set, is called before each snapshot, version or file is verified.
	Progress func(what string)
}

// ScanStore lists the contents of the store b. Damage is part of the report. ScanStore fails if a file cannot be
// read, or ctx ends.
func ScanStore(ctx context.Context, b *blob.Bucket, opts Options) (*Report, error) {
	r := &Report{Jobs: []Job{}, Models: []Model{}, Verified: opts.Verify}
	l := &storeScan{b: b, opts: opts, r: r, blobs: map[string]snapshot.Blob{}, verified: map[string]bool{}, graphs: map[string]string{}}
	// List the files before reading the records, so that the files of a record committed meanwhile do not count as left
	// over.
	files, err := l.listFiles(ctx)
	if err != nil {
		return nil, err
	}
	if record, err := download.All(ctx, b, backup.ClusterFile); err == nil && backup.IsRestoreMarker(record) {
		r.Damage = append(r.Damage, "the store holds an incomplete restore: run `tidemill restore` again")
	}
	jobs, err := listFolders(ctx, b, "jobs/")
	if err != nil {
		return nil, err
	}
	for _, name := range jobs {
		if err := l.inspectJob(ctx, name); err != nil {
			return nil, err
		}
	}
	models, err := listFolders(ctx, b, "models/")
	if err != nil {
		return nil, err
	}
	for _, name := range models {
		if err := l.inspectModel(ctx, name); err != nil {
			return nil, err
		}
	}
	if err := l.verifyRemainingFiles(ctx, files); err != nil {
		return nil, err
	}
	r.Checked = len(files) - len(r.LeftOver)
	if opts.Verify && r.Checked == 0 && len(r.Damage) == 0 {
		return nil, fmt.Errorf("nothing was verified, because the directory has no file with a checksum; check the path: %w", tidemill.ErrNotFound)
	}
	if len(r.Jobs) == 1 {
		r.Digest, r.Examples, r.State = r.Jobs[0].Digest, r.Jobs[0].Examples, r.Jobs[0].State
	}
	return r, nil
}

// listFolders lists the names directly below prefix.
func listFolders(ctx context.Context, b *blob.Bucket, prefix string) ([]string, error) {
	var out []string
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix, Delimiter: "/"}).All(ctx)
	for o := range objects {
		if o.IsDir {
			out = append(out, strings.TrimSuffix(strings.TrimPrefix(o.Key, prefix), "/"))
		}
	}
	return out, listErr()
}

// storeScan holds the state of one call of ScanStore.
type storeScan struct {
	tables snapshot.Cache
	// lastVersion holds the files of the last verified version. It keeps their table layers cached, so that layers
	// shared with the next version are verified only once.
	lastVersion *snapshot.VersionFiles

	b    *blob.Bucket
	opts Options
	r    *Report

	// These fields are used only for verification.
	blobs    map[string]snapshot.Blob // size and checksum of each blob that a manifest lists, by name
	verified map[string]bool          // set of the files that passed verification
	graphs   map[string]string        // name of a snapshot that needs each graph file, by the file's checksum
}

// recordDamage adds err to the report's damage, and returns its text. If ctx has ended, or err means that a file could not
// be read, it returns an error instead.
func (l *storeScan) recordDamage(ctx context.Context, what string, err error) (string, error) {
	if ctx.Err() != nil {
		return "", ctx.Err()
	}
	if wire.IsTransient(err) || errors.Is(err, tidemill.ErrDenied) {
		return "", fmt.Errorf("%s cannot be read, so its state is not known: %w", what, err)
	}
	l.r.Damage = append(l.r.Damage, what+": "+err.Error())
	return err.Error(), nil
}

func (l *storeScan) reportProgress(what string) {
	if l.opts.Progress != nil {
		l.opts.Progress(what)
	}
}

func (l *storeScan) inspectJob(ctx context.Context, name string) error {
	j := Job{Job: name, State: Offline, Snapshots: []Snapshot{}}
	chain, err := snapshot.ManifestChain(l.b, name)
	var numbers []int64
	if err == nil {
		numbers, err = snapshot.ListManifests(ctx, chain)
	}
	if _, terr := snapshot.ReadGarbageCollectedSet(ctx, l.b, name); terr != nil {
		err = errors.Join(err, terr)
	}
	if err != nil {
		if _, err := l.recordDamage(ctx, "job "+name, err); err != nil {
			return err
		}
	}
	broken := false // whether a snapshot after the last intact one is damaged
	for _, n := range numbers {
		s, m, err := l.inspectSnapshot(ctx, chain, n)
		if err != nil {
			return err
		}
		j.Snapshots = append(j.Snapshots, s)
		if s.Problem != "" {
			broken = true
		}
		if m == nil {
			continue
		}
		if l.opts.Verify && s.Problem == "" && !s.Collected {
			j.Intact, broken = n, false
		}
		j.Model, j.Topic, j.Digest, j.Examples = m.Model, m.StreamTopic, m.Digest.String(), m.Examples
		j.Snapshot, j.Generation, j.Cut, j.Lineage = m.Number, m.Generation, m.Cut, m.Lineage
		j.SpecHash, j.WatermarkMS = m.SpecHash, m.WatermarkMS
		if end := m.Spec.Train.End; len(end) > 0 && isCutAtOrBeyond(m.Cut, end) {
			j.State = tidemill.JobFinished
		}
	}
	if l.opts.Verify && broken {
		if j.Intact > 0 {
			l.r.Advice = append(l.r.Advice, fmt.Sprintf("the newest intact snapshot of job %s is %d: continue from it with \"tidemill submit JOB.yaml --from %s/%d\"", name, j.Intact, name, j.Intact))
		} else {
			l.r.Advice = append(l.r.Advice, fmt.Sprintf("job %s has no intact snapshot: submit it again, and it trains from the beginning of the stream", name))
		}
	}
	l.r.Jobs = append(l.r.Jobs, j)
	return nil
}

// isCutAtOrBeyond reports whether the offsets in cut are at or beyond those in end, in every partition.
func isCutAtOrBeyond(cut, end tidemill.Cut) bool {
	for p, o := range end {
		if o > 0 && !cut.Covers(p, o-1) {
			return false
		}
	}
	return true
}

// inspectSnapshot reads a job's snapshot record number n. The manifest is nil if the record is damaged, or only fences off a
// former leader.
func (l *storeScan) inspectSnapshot(ctx context.Context, chain *snapshot.Chain, n int64) (Snapshot, *snapshot.Manifest, error) {
	s := Snapshot{Number: n}
	m, err := snapshot.ReadManifest(ctx, chain, n)
	if errors.Is(err, tidemill.ErrNotFound) { // the record was removed after it was listed
		s.Problem = "removed during the inspection"
		return s, nil, nil
	}
	if err != nil {
		s.Problem, err = l.recordDamage(ctx, chain.Name(n), err)
		return s, nil, err
	}
	l.verified[m.RecordName(chain)] = true
	s.Generation, s.Created = m.Generation, m.Created
	if m.Fence != nil {
		s.Fence = true
		return s, nil, nil
	}
	s.Parent, s.Cut, s.Examples, s.Digest = m.Parent, m.Cut, m.Examples, m.Digest.String()
	for _, p := range m.Parts {
		for _, b := range p.Blobs {
			s.Bytes += b.Bytes
			l.blobs[b.Name] = b
		}
	}
	// A garbage-collected snapshot lacks blobs, and collection can happen during the verification.
	if s.Collected = l.isGarbageCollected(ctx, m.Job, n); s.Collected || !l.opts.Verify {
		return s, m, nil
	}
	l.reportProgress(chain.Name(n))
	if err := snapshot.VerifyDigest(ctx, l.b, m); err != nil {
		if s.Collected = l.isGarbageCollected(ctx, m.Job, n); s.Collected {
			return s, m, nil
		}
		s.Problem, err = l.recordDamage(ctx, chain.Name(n), err)
		return s, m, err
	}
	for _, name := range m.BlobNames() {
		l.verified[name] = true
	}
	for _, sum := range m.Spec.Stored() {
		l.graphs[sum] = chain.Name(n)
	}
	return s, m, nil
}

// isGarbageCollected reports whether a snapshot was garbage-collected. If the record of collections is unreadable, storeScan.inspectJob
// reports that as damage.
func (l *storeScan) isGarbageCollected(ctx context.Context, job string, n int64) bool {
	return errors.Is(snapshot.CheckNotGarbageCollected(ctx, l.b, job, n), tidemill.ErrNotFound)
}

func (l *storeScan) inspectModel(ctx context.Context, name string) error {
	m := Model{Model: name, Versions: []Version{}, Champions: []tidemill.Champion{}}
	if err := l.inspectChampions(ctx, &m); err != nil {
		return err
	}
	numbers, err := registry.ListVersions(ctx, l.b, name)
	if err != nil {
		if _, err := l.recordDamage(ctx, "model "+name, err); err != nil {
			return err
		}
	}
	for _, n := range numbers {
		v, err := l.inspectVersion(ctx, name, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue // the version's records were compacted after the listing
		}
		if err != nil {
			return err
		}
		m.Versions = append(m.Versions, v)
	}
	l.r.Models = append(l.r.Models, m)
	return nil
}

func (l *storeScan) inspectChampions(ctx context.Context, m *Model) error {
	chain, err := registry.ChampionChain(l.b, m.Model)
	var numbers []int64
	if err == nil {
		numbers, err = chain.List(ctx, 0)
	}
	if err != nil {
		_, err := l.recordDamage(ctx, "champions of "+m.Model, err)
		return err
	}
	for _, n := range numbers {
		c, err := registry.ReadChampion(ctx, chain, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue
		}
		if err != nil {
			if _, err := l.recordDamage(ctx, chain.Name(n), err); err != nil {
				return err
			}
			continue
		}
		m.Champions = append(m.Champions, c)
		if c.Kind != registry.ChampionFence {
			m.Champion = c.Version
		}
	}
	return nil
}

func (l *storeScan) inspectVersion(ctx context.Context, model string, n int64) (Version, error) {
	what := fmt.Sprintf("model %s, version %d", model, n)
	v := Version{Version: tidemill.Version{Model: model, Number: n}, Decision: tidemill.Held, Reason: "under test"}
	rec, err := registry.ReadVersionMetadata(ctx, l.b, model, n)
	if errors.Is(err, tidemill.ErrNotFound) {
		return v, err
	}
	if err != nil {
		v.Problem, err = l.recordDamage(ctx, what, err)
		return v, err
	}
	v.Version = rec
	switch d, err := registry.ReadDecision(ctx, l.b, model, n); {
	case err == nil:
		v.Decision, v.Reason, v.By = d.Decision, d.Reason, d.By
	case !errors.Is(err, tidemill.ErrNotFound):
		if v.Problem, err = l.recordDamage(ctx, what, err); err != nil {
			return v, err
		}
	}
	if l.opts.Verify {
		l.reportProgress(what)
		files, err := l.tables.Read(ctx, l.b, model, n)
		whole := err == nil
		if whole {
			l.lastVersion = files
		}
		// the error for a lost file wraps both ErrNotFound and ErrCorrupt
		if errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrCorrupt) {
			v.Retired = true
		} else if err != nil {
			if v.Problem, err = l.recordDamage(ctx, what, err); err != nil {
				return v, err
			}
		}
		blobs, berr := snapshot.VersionBlobs(ctx, l.b, model, n)
		if berr != nil {
			return v, ctx.Err() // the damage has already been recorded
		}
		for _, b := range blobs {
			l.blobs[b.Name], l.verified[b.Name] = b, whole || l.verified[b.Name]
		}
	}
	return v, nil
}
