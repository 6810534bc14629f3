package snapshot

import (
	"context"
	"errors"
	"slices"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
)

// This file reads and writes archived snapshots. A chain has no gaps, so a held snapshot would keep all later manifests.
// A collector therefore archives an old one: it copies the manifest and the blobs to names outside the chain.
//
// The blobs are copied because collectors of earlier releases know nothing of archives. They would delete the original
// blobs, but they ignore the copies.
//
// # Stored form
//
// jobs/JOB/collected/NNNNNNNNN.json is a chain of garbage collection records, of which the last one applies: {format: 1, job, below,
// snapshots, released, by, at}. Snapshots with a number below below are collected, including their manifests. Snapshots listed in snapshots
// keep their manifests but lose their blobs. The record is written before anything is removed, so a missing blob indicates damage only if
// its snapshot is not collected.
//
// An archived snapshot is outside the chain. archived.json is a copy of its manifest, written last. Each blob that it names is read under
// that name plus .archived. The snapshot is collected only if released lists it. Older programs ignore these files.

const (
	archivedManifestSuffix = "/archived.json"
	archivedBlobSuffix     = ".archived"
)

// archivedManifests returns the archived manifests of the job whose chain is c. Their numbers have gaps.
func archivedManifests(c *Chain) *Chain {
	return NewChain(c.bucket, c.prefix, archivedManifestSuffix)
}

// archivedBlobName returns the name of a blob's copy. A copy is its own copy.
func archivedBlobName(name string) string {
	return strings.TrimSuffix(name, archivedBlobSuffix) + archivedBlobSuffix
}

// readArchivedManifest returns the archived manifest of snapshot n, with the names of the copies in place of the originals.
func readArchivedManifest(ctx context.Context, c *Chain, n int64) (*Manifest, error) {
	m, err := readManifestRecord(ctx, archivedManifests(c), n)
	if err != nil {
		return nil, err
	}
	for _, p := range m.Parts {
		for i := range p.Blobs {
			p.Blobs[i].Name = archivedBlobName(p.Blobs[i].Name)
		}
	}
	return m, nil
}

// RecordName returns the name of the blob from which ReadManifest read m. c is the job's chain.
func (m *Manifest) RecordName(c *Chain) string {
	names := m.BlobNames()
	if len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return name != archivedBlobName(name) }) {
		c = archivedManifests(c)
	}
	return c.Name(m.Number)
}

// ListManifests returns the numbers of a job's manifests in ascending order, from its chain c and from its
// archives. If the chain has a gap, it also returns the error of Chain.List.
func ListManifests(ctx context.Context, c *Chain) ([]int64, error) {
	numbers, gap := c.List(ctx, 0)
	if gap != nil && !errors.Is(gap, tidemill.ErrCorrupt) {
		return nil, gap
	}
	numbers, err := withArchivedNumbers(ctx, c, numbers)
	return numbers, errors.Join(gap, err)
}

// withArchivedNumbers adds the numbers of the archived snapshots to a list of the chain's record numbers. The chain must be listed
// first, because a snapshot is archived before it leaves the chain.
func withArchivedNumbers(ctx context.Context, c *Chain, numbers []int64) ([]int64, error) {
	archived, err := archivedManifests(c).recordNumbers(ctx)
	numbers = append(archived, numbers...)
	slices.Sort(numbers)
	return slices.Compact(numbers), err
}

// isCollected reports whether snapshot n of the chain c can no longer be restored. taken is the job's last collection.
func isCollected(ctx context.Context, c *Chain, taken GarbageCollectedSet, n int64) (bool, error) {
	if !taken.Has(n) {
		return false, nil
	}
	if slices.Contains(taken.Released, n) {
		return true, nil
	}
	name := archivedManifests(c).Name(n)
	archived, err := c.bucket.Exists(ctx, name)
	return !archived, WrapStoreError("look for", name, err)
}

// archiveSnapshot archives snapshot n of the chain c. It writes the manifest last, once all copies are verified. It
// deletes nothing, and it can be repeated after a failure.
func archiveSnapshot(ctx context.Context, c *Chain, n int64) error {
	record, err := c.Read(ctx, n)
	if err != nil {
		return err
	}
	m, err := decodeManifestRecord(c, n, record)
	if err != nil {
		return err
	}
	for _, p := range m.Parts {
		for _, info := range p.Blobs {
			if err := archiveBlob(ctx, c.bucket, info); err != nil {
				return err
			}
		}
	}
	if err := Create(ctx, c.bucket, archivedManifests(c).Name(n), record); !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	return nil
}

// archiveBlob makes sure that a blob has an intact copy. Archived snapshots share the copies of the blobs that they share.
func archiveBlob(ctx context.Context, b *blob.Bucket, original Blob) error {
	copied := original
	copied.Name = archivedBlobName(original.Name)
	if err := CheckBlobs(ctx, b, []Blob{copied}); !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	if err := CheckBlobs(ctx, b, []Blob{original}); err != nil {
		return err
	}
	if err := copyAs(ctx, b, b, copied.Name, original.Name); err != nil && !errors.Is(err, tidemill.ErrExists) {
		return err
	}
	return CheckBlobs(ctx, b, []Blob{copied})
}
