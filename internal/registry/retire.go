package registry

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// heldName is the name beside a version's manifest of the create-only record that it is not to be retired;
// snapshot.RetiredName that of the one that its files are going, or gone: manifest and decisions stay.
const heldName = "held.json"

// versionNote is what stands in such a record.
type versionNote struct {
	Model   string    `json:"model"`
	Version int64     `json:"version"`
	By      string    `json:"by"`
	At      time.Time `json:"at"`
}

func noteVersion(ctx context.Context, b *blob.Bucket, model string, n int64, name, by string, at time.Time) error {
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	record, err := snapshot.Seal(&versionNote{model, n, by, at.Round(0).UTC()})
	if err != nil {
		return err
	}
	if err := snapshot.Create(ctx, b, dir+name, record); !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	return nil // somebody has said so already
}

// HoldVersion keeps a version's files for good, which comes before making it serve by hand.
// tidemill.ErrNotFound: it is retired.
//
// It writes first and looks then, and RetireVersion does the same: one of them sees the other.
func HoldVersion(ctx context.Context, b *blob.Bucket, model string, n int64, by string, at time.Time) error {
	if _, err := ReadVersionRecord(ctx, b, model, n); err != nil {
		return err
	}
	if err := noteVersion(ctx, b, model, n, heldName, by, at); err != nil {
		return err
	}
	return snapshot.CheckNotRetired(ctx, b, model, n)
}

// RetireVersion removes a version's files; its manifest stays, and so do the decisions on it.
// A version that is held, or has a label, keeps what it has. It can be repeated after a failure.
func RetireVersion(ctx context.Context, b *blob.Bucket, model string, n int64, by string, at time.Time) error {
	if err := noteVersion(ctx, b, model, n, snapshot.RetiredName, by, at); err != nil {
		return err
	}
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	if held, err := b.Exists(ctx, dir+heldName); err != nil || held {
		return snapshot.StoreError("look for", dir+heldName, err)
	}
	if kept, err := labelled(ctx, b, model); err != nil || kept[n] {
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
			return snapshot.StoreError("delete", name, err)
		}
	}
	return nil
}

// VersionFolders lists a model's versions, ascending, with what is noted beside them; Over is
// left for the caller to fill in. Retired ones have Gone set once none of their files is left.
func VersionFolders(ctx context.Context, b *blob.Bucket, model string) ([]VersionRecord, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	prefix := "models/" + model + "/version/"
	var out []VersionRecord
	exists, files := map[int64]bool{}, map[int64]bool{}
	err := snapshot.List(ctx, b, prefix, func(key string) error {
		digits, file, _ := strings.Cut(strings.TrimPrefix(key, prefix), "/")
		n, ok := snapshot.ParseNumber(digits)
		if !ok {
			return nil
		}
		if len(out) == 0 || out[len(out)-1].Number != n {
			out = append(out, VersionRecord{Number: n})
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
	kept := out[:0]
	for _, v := range out {
		v.Gone = v.Gone && !files[v.Number]
		if exists[v.Number] {
			kept = append(kept, v)
		}
	}
	return kept, err
}

// Retirable returns the versions of a model whose files may go, as RetireVersions decides. A version
// whose decision is damaged counts as one that can still be published, and stays. While one of the
// champions that stay is damaged nothing may go: an older one that is, does not matter.
func Retirable(ctx context.Context, b *blob.Bucket, model string, keep, older int) ([]int64, error) {
	versions, err := VersionFolders(ctx, b, model)
	if err != nil {
		return nil, err
	}
	champions, anchor, err := lastChampions(ctx, b, model, older)
	if err != nil {
		return nil, err
	}
	names, err := labelled(ctx, b, model)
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
	gone := RetireVersions(versions, champions, anchor, keep, older)
	if len(gone) == 0 {
		return nil, nil
	}
	scored, err := stillScored(ctx, b, model, versions, gone)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(gone, func(n int64) bool { return scored[n] }), nil
}

// lastChampions returns the version that serves, last, and as many others as older asks for that
// served before it, in their order; and the anchor of the one that serves.
func lastChampions(ctx context.Context, b *blob.Bucket, model string, older int) (champions []int64, anchor int64, err error) {
	chain, err := Champions(b, model)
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

// InPlay returns the versions of a model that count, ascending: the one that serves, its anchor, and those after it that can
// still be published.
func InPlay(ctx context.Context, b *blob.Bucket, model string) ([]int64, error) {
	chain, err := Champions(b, model)
	if err != nil {
		return nil, err
	}
	last, serves, err := LastChampion(ctx, chain)
	if err != nil && last == 0 {
		return nil, err
	}
	versions, err := VersionFolders(ctx, b, model)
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

// Undecided returns the newest version, of those that counts names, that waits for a decision; 0: none does. One that is to be published
// is decided on once a champion record says so too.
func Undecided(ctx context.Context, b *blob.Bucket, model string, counts func(*tidemill.Version) bool) (int64, error) {
	numbers, err := ListVersions(ctx, b, model)
	if err != nil {
		return 0, err
	}
	for _, n := range slices.Backward(numbers[max(0, len(numbers)-mostOpen):]) {
		v, err := ReadVersionRecord(ctx, b, model, n)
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
		case errors.Is(err, tidemill.ErrCorrupt): // only what it said is lost
		case err != nil:
			return 0, err
		case d.Decision == tidemill.Published:
			if c, err := Crowned(ctx, b, model, n); c == nil || err != nil {
				return n, err
			}
			return 0, nil // older ones got their decisions before
		}
	}
	return 0, nil
}

// mostOpen is how many of the newest versions may lack a decision.
const mostOpen = 20
