package registry

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"
	"golang.org/x/sync/errgroup"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Stored records
//
// retired.json is a record {model, version, by, at}. It means that the version's files are being deleted or are gone; its manifest is kept.
// held.json has the same members. It means that an operator promoted the version, so its files are kept.
//
// drift is a chain of which only the last record is kept: {lineage, alarms}, the drift alarms that the next judge of that training run
// takes over. A reader may ignore it.

// heldName is the name of the create-only marker, next to a version's manifest, that prevents the version from being
// retired. The marker snapshot.RetiredName means that the version's files are deleted or being deleted; its manifest
// and decisions remain.
const heldName = "held.json"

// holdOrRetireMarker is the content of a held or retired marker.
type holdOrRetireMarker struct {
	Model   string    `json:"model"`
	Version int64     `json:"version"`
	By      string    `json:"by"`
	At      time.Time `json:"at"`
}

func writeHoldOrRetireMarker(ctx context.Context, b *blob.Bucket, model string, n int64, name, by string, at time.Time) error {
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	record, err := snapshot.EncodeChecksummed(&holdOrRetireMarker{model, n, by, at.Round(0).UTC()})
	if err != nil {
		return err
	}
	if err := snapshot.Create(ctx, b, dir+name, record); !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	return nil // the marker already exists
}

// ProtectFromRetirement keeps a version's files permanently. It must be called before the version is promoted manually. It
// returns tidemill.ErrNotFound if the version is retired.
//
// ProtectFromRetirement and RetireVersion each write their own marker and then check for the other's, so at least one of them
// sees the other.
func ProtectFromRetirement(ctx context.Context, b *blob.Bucket, model string, n int64, by string, at time.Time) error {
	if _, err := ReadVersionMetadata(ctx, b, model, n); err != nil {
		return err
	}
	if err := writeHoldOrRetireMarker(ctx, b, model, n, heldName, by, at); err != nil {
		return err
	}
	return snapshot.CheckNotRetired(ctx, b, model, n)
}

// RetireVersion deletes a version's files, but keeps its manifest and decisions. A version that is held or labelled
// keeps its files. RetireVersion can be retried after a failure.
func RetireVersion(ctx context.Context, b *blob.Bucket, model string, n int64, by string, at time.Time) error {
	if err := writeHoldOrRetireMarker(ctx, b, model, n, snapshot.RetiredName, by, at); err != nil {
		return err
	}
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	if held, err := b.Exists(ctx, dir+heldName); err != nil || held {
		return snapshot.WrapStoreError("look for", dir+heldName, err)
	}
	if kept, err := versionsWithLabel(ctx, b, model); err != nil || kept[n] {
		return err
	}
	var names []string
	if err := snapshot.List(ctx, b, dir, func(key string) error { names = append(names, key); return nil }); err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, ".json") {
			continue
		}
		if err := b.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return snapshot.WrapStoreError("delete", name, err)
		}
	}
	return nil
}

// RetireVersions calls RetireVersion for each of the versions.
func RetireVersions(ctx context.Context, b *blob.Bucket, model string, versions []int64, by string, at time.Time) error {
	return forEachVersion(ctx, versions, func(ctx context.Context, n int64) error { return RetireVersion(ctx, b, model, n, by, at) })
}

// versionsAtOnce is the number of versions whose files are deleted in parallel. Each deletion waits for a disk or the
// network, so one goroutine does not keep up with a job that makes several versions a second.
const versionsAtOnce = 16

// forEachVersion calls f for the versions in parallel, and returns the first error.
func forEachVersion(ctx context.Context, versions []int64, f func(context.Context, int64) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(versionsAtOnce)
	for _, n := range versions {
		g.Go(func() error { return f(ctx, n) })
	}
	return g.Wait()
}

// ListRetentionStates lists a model's versions in ascending order, with Held and Gone set from their markers. Gone is set
// only once all files of a retired version are deleted. The caller must fill in Over.
func ListRetentionStates(ctx context.Context, b *blob.Bucket, model string) ([]VersionRetentionState, error) {
	versions, _, err := listVersionFolders(ctx, b, model)
	return versions, err
}

// listVersionFolders is like ListRetentionStates, but also returns the numbers of the folders that have no manifest.
func listVersionFolders(ctx context.Context, b *blob.Bucket, model string) (versions []VersionRetentionState, unlisted []int64, err error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, nil, err
	}
	prefix := "models/" + model + "/version/"
	var out []VersionRetentionState
	exists, files := map[int64]bool{}, map[int64]bool{}
	err = snapshot.List(ctx, b, prefix, func(key string) error {
		digits, file, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
		n, ok := snapshot.ParseRecordNumber(digits)
		if !ok {
			return nil
		}
		if len(out) == 0 || out[len(out)-1].Number != n {
			out = append(out, VersionRetentionState{Number: n})
		}
		switch v := &out[len(out)-1]; file {
		case "manifest.json":
			exists[n] = true
		case heldName:
			v.Held = true
		case snapshot.RetiredName:
			v.Gone = true
		default:
			files[n] = true
		}
		return nil
	})
	for _, v := range out {
		v.Gone = v.Gone && !files[v.Number]
		if exists[v.Number] {
			versions = append(versions, v)
		} else {
			unlisted = append(unlisted, v.Number)
		}
	}
	return versions, unlisted, err
}

// RetirableVersions returns the versions of a model whose files may be deleted, as decided by ChooseVersionsToRetire. A version with a
// damaged decision counts as publishable and is retained. If the record of a retained champion is damaged, RetirableVersions
// fails; damage to older champion records does not matter.
func RetirableVersions(ctx context.Context, b *blob.Bucket, model string, keep, older int) ([]int64, error) {
	versions, err := ListRetentionStates(ctx, b, model)
	if err != nil {
		return nil, err
	}
	champions, anchor, err := recentChampionsAndAnchor(ctx, b, model, older)
	if err != nil {
		return nil, err
	}
	names, err := versionsWithLabel(ctx, b, model)
	if err != nil {
		return nil, err
	}
	for i := range versions {
		v := &versions[i]
		v.Held = v.Held || names[v.Number]
		if v.Gone || len(champions) > 0 && v.Number <= champions[len(champions)-1] {
			continue
		}
		d, err := ReadDecision(ctx, b, model, v.Number)
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrCorrupt) {
			return nil, err
		}
		v.Over = err == nil && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded)
	}
	gone := ChooseVersionsToRetire(versions, champions, anchor, keep, older)
	if len(gone) == 0 {
		return nil, nil
	}
	scored, err := versionsStillScored(ctx, b, model, versions, gone)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(gone, func(n int64) bool { return scored[n] }), nil
}

// recentChampionsAndAnchor returns the current champion and distinct previous champions, in the order in which they served. The
// argument older limits the number of previous champions. It also returns the current champion's anchor, the earlier
// version to which the gate can roll back.
func recentChampionsAndAnchor(ctx context.Context, b *blob.Bucket, model string, older int) (champions []int64, anchor int64, err error) {
	chain, err := ChampionChain(b, model)
	if err != nil {
		return nil, 0, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, 0, err
	}
	different := map[int64]bool{}
	for _, n := range slices.Backward(numbers) {
		if len(different) > older {
			break
		}
		c, err := ReadChampion(ctx, chain, n)
		if err != nil {
			return nil, 0, err
		}
		if c.Kind == ChampionFence {
			continue
		}
		if len(champions) == 0 {
			anchor = c.Anchor
		}
		champions = append(champions, c.Version)
		different[c.Version] = true
	}
	slices.Reverse(champions)
	return champions, anchor, nil
}

// VersionsThatMayServe returns a model's active versions in ascending order: the champion, the version to which the gate can roll
// back (the anchor), and the later versions that can still be published.
func VersionsThatMayServe(ctx context.Context, b *blob.Bucket, model string) ([]int64, error) {
	chain, err := ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	last, serves, err := LastChampionRecord(ctx, chain)
	if err != nil && last == 0 {
		return nil, err
	}
	versions, err := ListRetentionStates(ctx, b, model)
	if err != nil {
		return nil, err
	}
	var out []int64
	for _, v := range versions {
		switch {
		case v.Gone || serves != nil && v.Number < serves.Version && v.Number != serves.Anchor:
			continue
		case serves == nil || v.Number > serves.Version:
			d, err := ReadDecision(ctx, b, model, v.Number)
			if err != nil && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrCorrupt) {
				return nil, err
			}
			if err == nil && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded) {
				continue
			}
		}
		out = append(out, v.Number)
	}
	return out, nil
}

// NewestCandidate returns the newest version that awaits a decision, or 0 if there is none. It considers only versions that
// the given predicate accepts. A version with the decision "published" is still undecided until a champion record names
// it.
func NewestCandidate(ctx context.Context, b *blob.Bucket, model string, counts func(*tidemill.Version) bool) (int64, error) {
	numbers, err := ListVersions(ctx, b, model)
	if err != nil {
		return 0, err
	}
	for _, n := range slices.Backward(numbers[max(0, len(numbers)-maxUndecided):]) {
		v, err := ReadVersionMetadata(ctx, b, model, n)
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) && !errors.Is(err, tidemill.ErrCorrupt) {
			return 0, err
		}
		if err != nil || !counts(&v) {
			continue
		}
		d, err := ReadDecision(ctx, b, model, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound):
			return n, nil
		case errors.Is(err, tidemill.ErrCorrupt): // the version was decided, although the record is unreadable
		case err != nil:
			return 0, err
		case d.Decision == tidemill.Published:
			if c, err := LastPromotion(ctx, b, model, n); c == nil || err != nil {
				return n, err
			}
			return 0, nil // older versions were decided before this one was published
		}
	}
	return 0, nil
}

// maxUndecided is the number of newest versions that are searched for a missing decision.
const maxUndecided = 20
