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

// graphNote is the record that a graph file is taken.
type graphNote struct {
	Graph string    `json:"graph"`
	By    string    `json:"by"`
	At    time.Time `json:"at"`
}

// GraphsOf returns graph files that somebody needs, by their sums.
type GraphsOf func(ctx context.Context) (map[string]bool, error)

// CollectGraphs removes the graph files that nobody needs, and returns how many. What the records of jobs
// name stays, what a snapshot's manifest names, and what versions name that still have their files. Several may run
// at the same time.
//
// It records what it takes before it looks a second time, as WriteGraph looks after its caller has
// written that the file is needed: one of them sees the other.
func CollectGraphs(ctx context.Context, b *blob.Bucket, jobs, versions GraphsOf, by string, at time.Time) (int, error) {
	var names []string // without suffix
	err := List(ctx, b, graphPrefix, func(key string) error {
		if name, ok := strings.CutSuffix(key, graphSuffix); ok {
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	if names, err = unneeded(ctx, b, names, jobs, versions); err != nil {
		return 0, err
	}
	for _, name := range names {
		note, err := Seal(&graphNote{Graph: sumOf(name), By: by, At: at.Round(0).UTC()})
		if err != nil {
			return 0, err
		}
		if err := Create(ctx, b, name+takenSuffix, note); err != nil && !errors.Is(err, tidemill.ErrExists) {
			return 0, err
		}
	}
	if names, err = unneeded(ctx, b, names, jobs, versions); err != nil {
		return 0, err
	}
	for i, name := range names {
		if err := b.Delete(ctx, name+graphSuffix); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
			return i, StoreError("delete", name+graphSuffix, err)
		}
	}
	return len(names), nil
}

// sumOf returns the SHA-256 in a graph's name.
func sumOf(name string) string {
	sum, _, _ := strings.Cut(strings.TrimPrefix(name, graphPrefix), "-")
	return sum
}

// unneeded returns those of names whose graphs nobody needs. It asks in the order in which a need
// moves on: from a job's record to the manifests of its snapshots, and from there to versions.
func unneeded(ctx context.Context, b *blob.Bucket, names []string, jobs, versions GraphsOf) ([]string, error) {
	for _, ask := range []GraphsOf{
		jobs,
		func(ctx context.Context) (map[string]bool, error) { return graphsOfSnapshots(ctx, b) },
		versions,
	} {
		if len(names) == 0 {
			return nil, nil
		}
		used, err := ask(ctx)
		if err != nil {
			return nil, err
		}
		var left []string
		for _, name := range names {
			if !used[sumOf(name)] {
				left = append(left, name)
			}
		}
		names = left
	}
	return names, nil
}

// graphsOfSnapshots returns what the manifests of all jobs name. One that is damaged is an error:
// nobody knows what it names.
func graphsOfSnapshots(ctx context.Context, b *blob.Bucket) (map[string]bool, error) {
	used := map[string]bool{}
	jobs, err := Folders(ctx, b, "jobs/")
	if err != nil {
		return nil, err
	}
	for _, job := range jobs {
		chain, err := Snapshots(b, job)
		if err != nil {
			return nil, err
		}
		numbers, err := chain.List(ctx, 0)
		if err != nil {
			return nil, err
		}
		for _, n := range numbers {
			m, err := ReadManifest(ctx, chain, n)
			if errors.Is(err, tidemill.ErrNotFound) {
				continue // collected meanwhile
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

// Folders returns the names directly below prefix that other names go on from.
func Folders(ctx context.Context, b *blob.Bucket, prefix string) ([]string, error) {
	var out []string
	objects, listErr := b.List(&blob.ListOptions{Prefix: prefix, Delimiter: "/"}).All(ctx)
	for obj := range objects {
		if obj.IsDir {
			out = append(out, strings.TrimSuffix(strings.TrimPrefix(obj.Key, prefix), "/"))
		}
	}
	if err := listErr(); err != nil {
		return nil, StoreError("list", prefix, err)
	}
	return out, nil
}
