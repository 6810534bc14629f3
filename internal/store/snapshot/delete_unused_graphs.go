package snapshot

import (
	"context"
	"errors"
	"strings"
	"time"

	"gocloud.dev/blob"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// # Collecting graph files
//
// Graph files and imported model files are shared between jobs and stored by hash. After storing a new file, the trainer deletes the
// unreferenced ones, except the last 64 uploads. The collector follows the rule "write, then check" of
// garbage_collect.go, and never reuses a name.
//
// Rejected:
//   - A copy in every snapshot and version. That is up to 512 MiB, a hundred times over.
//
// Limits. Each deleted file leaves a marker of a few hundred bytes. A collection may read the manifests of all jobs. If the leader crashes
// between its two writes while a deposed leader collects, the job reports a missing graph and must be resubmitted.

// graphDeletionMarker is the record that marks a graph file for deletion.
type graphDeletionMarker struct {
	Graph string    `json:"graph"`
	By    string    `json:"by"`
	At    time.Time `json:"at"`
}

// GraphFilesInUseFunc returns the SHA-256 sums of graph files that are in use.
type GraphFilesInUseFunc func(ctx context.Context) (map[string]bool, error)

// DeleteUnusedGraphs deletes unused graph files and returns their number. A file is in use if a job record, a snapshot
// manifest, or a version that still has its files refers to it. Several calls may run at the same time.
//
// DeleteUnusedGraphs marks each file for deletion and then checks again that it is unused. WriteGraph checks for the marker
// after its caller has recorded the use. So at least one of them sees the other.
func DeleteUnusedGraphs(ctx context.Context, b *blob.Bucket, jobs, versions GraphFilesInUseFunc, by string, at time.Time) (int, error) {
	var names []string // blob names of the graph files, without suffix
	err := List(ctx, b, graphPrefix, func(key string) error {
		if name, ok := strings.CutSuffix(key, graphSuffix); ok {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	if names, err = unusedGraphs(ctx, b, names, jobs, versions); err != nil {
		return 0, err
	}
	for _, name := range names {
		note, err := EncodeChecksummed(&graphDeletionMarker{Graph: graphChecksum(name), By: by, At: at.Round(0).UTC()})
		if err != nil {
			return 0, err
		}
		if err := Create(ctx, b, name+takenSuffix, note); err != nil && !errors.Is(err, tidemill.ErrExists) {
			return 0, err
		}
	}
	if names, err = unusedGraphs(ctx, b, names, jobs, versions); err != nil {
		return 0, err
	}
	for i, name := range names {
		if err := b.Delete(ctx, name+graphSuffix); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return i, WrapStoreError("delete", name+graphSuffix, err)
		}
	}
	return len(names), nil
}

// graphChecksum returns the SHA-256 in a graph's name.
func graphChecksum(name string) string {
	sum, _, _ := strings.Cut(strings.TrimPrefix(name, graphPrefix), "-")
	return sum
}

// unusedGraphs returns those of the named graph files that are unused. It checks job records, then snapshot manifests, then
// versions. A reference to a graph passes from a job to its snapshots and then to its versions, so this order misses
// none.
func unusedGraphs(ctx context.Context, b *blob.Bucket, names []string, jobs, versions GraphFilesInUseFunc) ([]string, error) {
	for _, inUse := range []GraphFilesInUseFunc{
		jobs,
		func(ctx context.Context) (map[string]bool, error) { return graphsOfSnapshots(ctx, b) },
		versions,
	} {
		if len(names) == 0 {
			return nil, nil
		}
		used, err := inUse(ctx)
		if err != nil {
			return nil, err
		}
		var left []string
		for _, name := range names {
			if !used[graphChecksum(name)] {
				left = append(left, name)
			}
		}
		names = left
	}
	return names, nil
}

// graphsOfSnapshots returns the graphs that the manifests of all jobs refer to. A damaged manifest is an error, because
// its graphs are unknown.
func graphsOfSnapshots(ctx context.Context, b *blob.Bucket) (map[string]bool, error) {
	used := map[string]bool{}
	jobs, err := ListFolders(ctx, b, "jobs/")
	if err != nil {
		return nil, err
	}
	for _, job := range jobs {
		chain, err := ManifestChain(b, job)
		if err != nil {
			return nil, err
		}
		numbers, err := ListManifests(ctx, chain)
		if err != nil {
			return nil, err
		}
		for _, n := range numbers {
			m, err := ReadManifest(ctx, chain, n)
			if errors.Is(err, tidemill.ErrNotFound) {
				continue // the manifest was collected after the listing
			}
			if err != nil {
				return nil, err
			}
			for _, sum := range m.Spec.Stored() {
				used[sum] = true
			}
		}
	}
	return used, nil
}

// ListFolders returns the names of the folders directly below prefix.
func ListFolders(ctx context.Context, b *blob.Bucket, prefix string) ([]string, error) {
	var out []string
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix, Delimiter: "/"}).All(ctx)
	for obj := range objects {
		if obj.IsDir {
			out = append(out, strings.TrimSuffix(strings.TrimPrefix(obj.Key, prefix), "/"))
		}
	}
	if err := listErr(); err != nil {
		return nil, WrapStoreError("list", prefix, err)
	}
	return out, nil
}
