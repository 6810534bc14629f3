package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// # Stored form
//
// savepoint/LABEL.json protects one snapshot until the savepoint is deleted. Its members are job, name (the label, which follows the rules
// for JOB and is not all digits), snapshot (the number of the manifest), lineage, model, spec_hash, cut, examples, digest, by, why and
// created. It is created once, and deleting the blob deletes the savepoint. While it exists, the manifest and every blob needed to restore
// it are kept or archived. The creator of a savepoint writes it first, and then checks that the manifest still exists.

// Savepoint pins a snapshot under a name until the savepoint is deleted. It is the create-only record
// jobs/JOB/savepoint/NAME.json, and refers to a committed manifest by number.
//
// While the record exists, the snapshot stays restorable, with all blobs that it reads, even those written for
// another snapshot. A Collector records its planned deletions, then lists the savepoints, and only then deletes; it
// never deletes the newest manifest. NewSavepoint uses the opposite order: it writes the savepoint, and then checks
// that the snapshot is complete and has not been collected.
//
// A process that reads an older snapshot for a while, such as a rebuild or a warm start, pins it with a temporary
// savepoint. If the process is killed, the savepoint remains in the list, and users can delete it.
//
// A rebuild retrains a version from the nearest earlier snapshot, using the schedules in all later manifests up to the
// version's own. So a collector keeps the manifests (but not the blobs) after a pinned snapshot. Once there are
// ArchiveAfter of them, it archives the pinned snapshot under other names, and deletes them.
type Savepoint struct {
	Format   int          `json:"format"`
	Job      string       `json:"job"`
	Name     string       `json:"name"`
	Snapshot int64        `json:"snapshot"` // number of the pinned snapshot
	Lineage  string       `json:"lineage"`
	Model    string       `json:"model"`
	SpecHash string       `json:"spec_hash"`
	Cut      tidemill.Cut `json:"cut"`
	Examples int64        `json:"examples"`
	Digest   Digest       `json:"digest"`
	By       string       `json:"by"`
	Why      string       `json:"why,omitempty"`
	Created  time.Time    `json:"created"`
	// Problem describes the damage if the record cannot be read. Only Job and Name are then valid. It is never set in a
	// stored record.
	Problem string `json:"problem,omitempty"`
}

// CheckSavepointName returns an error that wraps tidemill.ErrInvalid unless s is a valid savepoint name. The name must pass
// CheckName and must not be all digits, because a number denotes a snapshot.
func CheckSavepointName(s string) error {
	if err := CheckName("savepoint", s); err != nil {
		return err
	}
	if strings.Trim(s, "0123456789") == "" {
		return tidemill.Invalid("savepoint name %q", "use at least one letter: a number alone names a snapshot", s)
	}
	return nil
}

func savepointPrefix(job string) (string, error) {
	if err := CheckName("job", job); err != nil {
		return "", err
	}
	return "jobs/" + job + "/savepoint/", nil
}

func savepointBlobName(job, name string) (string, error) {
	prefix, err := savepointPrefix(job)
	if err != nil {
		return "", err
	}
	return prefix + name + ".json", CheckSavepointName(name)
}

// NewSavepoint pins snapshot m under a name. It returns tidemill.ErrExists if the name is in use, and
// tidemill.ErrNotFound if the snapshot has already been collected.
func NewSavepoint(ctx context.Context, b *blob.Bucket, m *Manifest, name, by, why string, at time.Time) (Savepoint, error) {
	if m.Fence != nil {
		return Savepoint{}, tidemill.Invalid("record %d of job %s is a fence, not a snapshot", "choose a snapshot", m.Number, m.Job)
	}
	s := Savepoint{
		Format: Format, Job: m.Job, Name: name, Snapshot: m.Number, Lineage: m.Lineage, Model: m.Model, SpecHash: m.SpecHash,
		Cut: m.Cut.Clone(), Examples: m.Examples, Digest: m.Digest, By: by, Why: why, Created: at.Round(0).UTC(),
	}
	key, err := savepointBlobName(s.Job, s.Name)
	if err != nil {
		return s, err
	}
	record, err := EncodeChecksummed(&s)
	if err != nil {
		return s, err
	}
	if err := acceptOwnWrite(ctx, b, key, record, Create(ctx, b, key, record)); err != nil {
		return s, err
	}
	if err := checkSnapshotStillExists(ctx, b, m); err != nil {
		return s, errors.Join(err, DeleteSavepoint(ctx, b, s.Job, s.Name))
	}
	return s, nil
}

// checkSnapshotStillExists returns an error unless the snapshot and all its blobs still exist. It does not verify their contents;
// readers do.
func checkSnapshotStillExists(ctx context.Context, b *blob.Bucket, m *Manifest) error {
	if err := CheckNotGarbageCollected(ctx, b, m.Job, m.Number); err != nil {
		return err
	}
	c, err := ManifestChain(b, m.Job)
	if err != nil {
		return err
	}
	now, err := ReadManifest(ctx, c, m.Number)
	if err != nil {
		return fmt.Errorf("snapshot %d of job %s is no longer kept: %w", m.Number, m.Job, err)
	}
	if now.Lineage != m.Lineage || now.Digest != m.Digest {
		return fmt.Errorf("snapshot %d of job %s has been replaced by a different snapshot: %w", m.Number, m.Job, tidemill.ErrConflict)
	}
	for _, p := range m.Parts {
		for _, info := range p.Blobs {
			ok, err := b.Exists(ctx, info.Name)
			if err != nil {
				return WrapStoreError("look for", info.Name, err)
			}
			if !ok {
				return fmt.Errorf("snapshot %d of job %s is no longer kept: its file %s was deleted: %w", m.Number, m.Job, info.Name, tidemill.ErrNotFound)
			}
		}
	}
	return nil
}

// ReadSavepoint returns a job's savepoint. If there is none, the error wraps tidemill.ErrNotFound and suggests a
// similar name. If the record is damaged, the error wraps tidemill.ErrCorrupt.
func ReadSavepoint(ctx context.Context, b *blob.Bucket, job, name string) (Savepoint, error) {
	key, err := savepointBlobName(job, name)
	if err != nil {
		return Savepoint{}, err
	}
	data, err := readBlobWithLimit(ctx, b, key, maxRecord)
	if errors.Is(err, tidemill.ErrNotFound) {
		hint := ""
		if names, lerr := savepointNames(ctx, b, job); lerr == nil {
			if near := tidemill.Nearest(name, names); near != "" {
				hint = fmt.Sprintf("; did you mean %q?", near)
			}
		}
		return Savepoint{}, fmt.Errorf("job %q has no savepoint %q%s: %w", job, name, hint, tidemill.ErrNotFound)
	}
	if err != nil {
		return Savepoint{}, err
	}
	s, err := decodeSavepoint(key, data, job, name)
	if errors.Is(err, tidemill.ErrCorrupt) {
		err = fmt.Errorf("savepoint %s of job %s cannot be read; name a snapshot by its number instead, or delete the savepoint: %w", name, job, err)
	}
	return s, err
}

func decodeSavepoint(key string, data []byte, job, name string) (Savepoint, error) {
	var s Savepoint
	if err := DecodeChecksummed(data, &s); err != nil {
		return s, fmt.Errorf("blob %s: %w", key, err)
	}
	if s.Format < 1 || s.Format > Format {
		return s, (&Manifest{Format: s.Format}).Validate()
	}
	if s.Job != job || s.Name != name || s.Snapshot < 1 || s.Snapshot > maxNumber {
		return s, CorruptError(key, "it contains savepoint %q of job %q, snapshot %d", TruncateText(s.Name), TruncateText(s.Job), s.Snapshot)
	}
	return s, nil
}

func savepointNames(ctx context.Context, b *blob.Bucket, job string) ([]string, error) {
	prefix, err := savepointPrefix(job)
	if err != nil {
		return nil, err
	}
	var names []string
	err = List(ctx, b, prefix, func(key string) error {
		name, ok := strings.CutSuffix(strings.TrimPrefix(key, prefix), ".json")
		if ok && CheckSavepointName(name) == nil {
			names = append(names, name)
		}
		return nil
	})
	return names, err
}

// ListSavepoints returns a job's savepoints, sorted by snapshot number and then by name. Damaged savepoints come first,
// with Problem set. A savepoint that is deleted during the call is omitted.
func ListSavepoints(ctx context.Context, b *blob.Bucket, job string) ([]Savepoint, error) {
	names, err := savepointNames(ctx, b, job)
	if err != nil {
		return nil, err
	}
	out := []Savepoint{}
	for _, name := range names {
		s, err := ReadSavepoint(ctx, b, job, name)
		switch {
		case errors.Is(err, tidemill.ErrNotFound):
			continue
		case errors.Is(err, tidemill.ErrCorrupt):
			s = Savepoint{Job: job, Name: name, Problem: err.Error()}
		case err != nil:
			return nil, err
		}
		out = append(out, s)
	}
	slices.SortFunc(out, func(a, b Savepoint) int {
		if a.Snapshot != b.Snapshot {
			return int(a.Snapshot - b.Snapshot)
		}
		return strings.Compare(a.Name, b.Name)
	})
	return out, nil
}

// PinnedSnapshots returns the numbers of the snapshots that a job's savepoints pin. A collector must call it after
// listing the chain and before deleting anything, and must delete nothing if it fails. The result unread lists the
// damaged savepoints. Each of them may pin any snapshot that was committed before this call.
func PinnedSnapshots(ctx context.Context, b *blob.Bucket, job string) (pinned map[int64]bool, unread []string, err error) {
	all, err := ListSavepoints(ctx, b, job)
	if err != nil {
		return nil, nil, err
	}
	pinned = make(map[int64]bool, len(all))
	for _, s := range all {
		if s.Problem != "" {
			unread = append(unread, s.Name)
			continue
		}
		pinned[s.Snapshot] = true
	}
	return pinned, unread, nil
}

// DeleteSavepoint deletes a savepoint, which unpins its snapshot. It succeeds if the savepoint does not exist.
func DeleteSavepoint(ctx context.Context, b *blob.Bucket, job, name string) error {
	key, err := savepointBlobName(job, name)
	if err != nil {
		return err
	}
	if err := b.Delete(ctx, key); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return WrapStoreError("delete", key, err)
	}
	return nil
}
