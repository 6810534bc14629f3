package registry

import (
	"context"
	"errors"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file handles versions that a model's own job did not train: imported model files, and copies of the versions of
// a competing (rival) job.
//
// # Stored form
//
// An imported version is a linear model over SCORE columns. Its spec has the object import, with the optional fields categorical, codes and
// missing of the flags of these names. Without that object, the file is read as earlier releases read it.
//
// If the metadata of an ONNX file has the key tidemill.trees.1, its value is a model in LightGBM's text format or XGBoost's JSON. The
// graph's output columns are that model's inputs. The 1 is the number of this format.

// FollowedImports is how many of a model's newest imports keep their files and are scored on new rows.
const FollowedImports = 4

// AddVersion stores v under its model's next free version number, and writes that number into v.
func AddVersion(ctx context.Context, b *blob.Bucket, v *snapshot.VersionFiles) error {
	model := v.Version.Model
	numbers, err := ListVersions(ctx, b, model)
	if err != nil {
		return err
	}
	last, err := Head(ctx, b, model) // Head also accounts for versions whose records were deleted
	if err != nil {
		return err
	}
	serves, err := Serving(ctx, b, model)
	if err != nil {
		return err
	}
	if serves != nil {
		last = max(last, serves.Version)
	}
	for v.Version.Number = slices.Max(append(numbers, last)) + 1; ; v.Version.Number++ {
		// on ErrExists the model's job took this number first, so try the next
		if err := snapshot.WriteVersion(ctx, b, v); !errors.Is(err, tidemill.ErrExists) {
			return err
		}
	}
}

// ImportedVersions returns the newest imported versions of a model that have their files, at most FollowedImports, ascending.
func ImportedVersions(ctx context.Context, b *blob.Bucket, model string) ([]int64, error) {
	versions, err := ListRetentionStates(ctx, b, model)
	if err != nil {
		return nil, err
	}
	return newestMatchingVersions(ctx, b, model, versions, FollowedImports, (*tidemill.Version).Imported)
}

// newestMatchingVersions returns up to n of the newest versions that still have their files and satisfy f, in ascending order.
func newestMatchingVersions(ctx context.Context, b *blob.Bucket, model string, versions []VersionRetentionState, n int, f func(*tidemill.Version) bool) ([]int64, error) {
	var out []int64
	for i := len(versions) - 1; i >= 0 && len(out) < n; i-- {
		if versions[i].Gone {
			continue
		}
		v, err := ReadVersionMetadata(ctx, b, model, versions[i].Number)
		if err != nil && !isMissingOrDamaged(err) {
			return nil, err
		}
		if err == nil && f(&v) {
			out = append(out, v.Number)
		}
	}
	slices.Reverse(out)
	return out, nil
}

// versionsStillScored returns the versions that the judge still scores regardless of their age:
//   - the newest imports;
//   - undecided or held imports among the given old versions;
//   - the newest version of the model's own job;
//   - the versions kept for scoring delayed labels.
func versionsStillScored(ctx context.Context, b *blob.Bucket, model string, versions []VersionRetentionState, old []int64) (map[int64]bool, error) {
	stay, err := newestMatchingVersions(ctx, b, model, versions, 1, func(v *tidemill.Version) bool { return !v.Outside() })
	if err != nil {
		return nil, err
	}
	var imports []int64
	for _, n := range old {
		v, err := ReadVersionMetadata(ctx, b, model, n)
		if err != nil && !isMissingOrDamaged(err) {
			return nil, err
		}
		if err != nil || !v.Imported() {
			continue
		}
		if imports == nil {
			if imports, err = newestMatchingVersions(ctx, b, model, versions, FollowedImports, (*tidemill.Version).Imported); err != nil {
				return nil, err
			}
		}
		d, err := ReadDecision(ctx, b, model, n)
		if err != nil && !isMissingOrDamaged(err) {
			return nil, err
		}
		if errors.Is(err, tidemill.ErrNotFound) || d.Decision == tidemill.Held {
			stay = append(stay, n)
		}
	}
	marked, err := versionsForDelayedLabels(ctx, b, model, versions)
	if err != nil {
		return nil, err
	}
	out := map[int64]bool{}
	for _, n := range slices.Concat(stay, imports, marked) {
		out[n] = true
	}
	return out, nil
}

// isMissingOrDamaged reports whether err means that a record is missing or damaged.
func isMissingOrDamaged(err error) bool {
	return errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrCorrupt)
}
