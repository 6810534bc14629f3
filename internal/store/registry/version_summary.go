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
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file maintains the history of versions whose own records have been deleted. The chain models/MODEL/history/
// holds a short summary of each such version, many per record, and the highest version number ever used.

const (
	wholeRecords        = 100 // number of retired versions that keep their manifest and decisions
	perRecord           = 100 // number of versions summarized in one history record
	keptRecords         = 50  // number of history records that are retained
	keptChampionRecords = 1000
)

// VersionSummary is the summary of a version whose manifest and decisions have been deleted.
type VersionSummary struct {
	tidemill.Version
	Decision  string `json:"decision"`
	Withdrawn bool   `json:"withdrawn,omitempty"`
	Reason    string `json:"reason"`
	By        string `json:"by"`
}

// summaryRecord holds the summaries of a batch of versions. If Deleted is set, it instead records that the model was
// deleted.
type summaryRecord struct {
	Model    string           `json:"model"`
	Last     int64            `json:"last"` // highest version number of the model when the record was written
	Versions []VersionSummary `json:"versions,omitempty"`
	Deleted  bool             `json:"deleted,omitempty"`
	By       string           `json:"by"`
	At       time.Time        `json:"at"`
}

func summaryChain(b *blob.Bucket, model string) (*snapshot.Chain, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "models/"+model+"/history/", ".json"), nil
}

// lastSummaryRecord returns the number and contents of the newest record in a model's history. The number is 0 if there is
// none.
func lastSummaryRecord(ctx context.Context, c *snapshot.Chain) (int64, summaryRecord, error) {
	var rec summaryRecord
	n, data, err := c.Last(ctx)
	if err == nil && n > 0 {
		err = snapshot.DecodeChecksummed(data, &rec)
	}
	return n, rec, err
}

// Head returns the highest version number recorded in a model's history, or 0 if it has no history. New versions must
// be numbered above it.
func Head(ctx context.Context, b *blob.Bucket, model string) (int64, error) {
	c, err := summaryChain(b, model)
	if err != nil {
		return 0, err
	}
	_, rec, err := lastSummaryRecord(ctx, c)
	return rec.Last, err
}

// ReadVersionSummaries returns the retained summaries of a model's deleted versions, in ascending order.
func ReadVersionSummaries(ctx context.Context, b *blob.Bucket, model string) ([]VersionSummary, error) {
	c, err := summaryChain(b, model)
	if err != nil {
		return nil, err
	}
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var out []VersionSummary
	for _, n := range numbers {
		data, err := c.Read(ctx, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue // the record was trimmed after the listing
		}
		var rec summaryRecord
		if err == nil {
			err = snapshot.DecodeChecksummed(data, &rec)
		}
		if err != nil {
			return nil, err
		}
		if rec.Deleted {
			out = nil
		}
		out = append(out, rec.Versions...)
	}
	return out, nil
}

// Compact replaces the records of long-retired versions with summaries in the history, so that a model that publishes
// for years uses bounded space. It writes the summaries before it deletes the records, so an interrupted call can be
// resumed.
func Compact(ctx context.Context, b *blob.Bucket, model, by string, at time.Time) error {
	versions, unlisted, err := listVersionFolders(ctx, b, model)
	if err != nil {
		return err
	}
	// Compaction always leaves at least this many versions, so there is no interrupted compaction to finish.
	if len(versions)+len(unlisted) <= wholeRecords {
		return nil
	}
	c, err := summaryChain(b, model)
	if err != nil {
		return err
	}
	last, rec, err := lastSummaryRecord(ctx, c)
	if err != nil {
		return err
	}
	joined := map[int64]bool{}
	for _, v := range rec.Versions {
		joined[v.Number] = true
	}
	deleteRecords := func(ctx context.Context, n int64) error { return deleteVersionRecords(ctx, b, model, n) }
	unfinished := slices.DeleteFunc(unlisted, func(n int64) bool { return !joined[n] })
	var old []int64
	for _, v := range versions {
		switch {
		case joined[v.Number]: // an interrupted run summarized this version but did not delete it
			unfinished = append(unfinished, v.Number)
		case v.Gone && !v.Held:
			old = append(old, v.Number)
		}
	}
	if err := forEachVersion(ctx, unfinished, deleteRecords); err != nil {
		return err
	}
	for ; len(old) >= wholeRecords+perRecord; old = old[perRecord:] {
		next := summaryRecord{Model: model, Last: versions[len(versions)-1].Number, By: by, At: at.Round(0).UTC()}
		for _, n := range old[:perRecord] {
			p, err := summarizeVersion(ctx, b, model, n)
			if err != nil {
				return err
			}
			next.Versions = append(next.Versions, p)
		}
		last++
		if err := appendSummaryRecord(ctx, c, last, next); err != nil {
			return err
		}
		if err := forEachVersion(ctx, old[:perRecord], deleteRecords); err != nil {
			return err
		}
		if err := c.DeleteUpTo(ctx, last-keptRecords); err != nil {
			return err
		}
		if err := deleteOldChampionRecords(ctx, b, model, old[perRecord-1]); err != nil {
			return err
		}
	}
	return nil
}

func appendSummaryRecord(ctx context.Context, c *snapshot.Chain, n int64, rec summaryRecord) error {
	data, err := snapshot.EncodeChecksummed(&rec)
	if err != nil {
		return err
	}
	return c.Append(ctx, n, data)
}

// summarizeVersion returns the history summary of a version. The fields of a damaged or missing record are left empty.
func summarizeVersion(ctx context.Context, b *blob.Bucket, model string, n int64) (VersionSummary, error) {
	p := VersionSummary{}
	var err error
	if p.Version, err = ReadVersionMetadata(ctx, b, model, n); err != nil && !isMissingOrDamaged(err) {
		return p, err
	}
	p.Model, p.Number, p.Origins = model, n, nil
	d, err := ReadDecision(ctx, b, model, n)
	if err != nil && !isMissingOrDamaged(err) {
		return p, err
	}
	p.Decision, p.Withdrawn, p.Reason, p.By = d.Decision, d.Withdrawn, d.Reason, d.By
	return p, nil
}

// deleteVersionRecords deletes the records of a version. It deletes the marker of retirement last, because a manifest without
// its files and without that marker looks like damage.
func deleteVersionRecords(ctx context.Context, b *blob.Bucket, model string, n int64) error {
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	if err := deleteBlobsUnder(ctx, b, strings.Replace(dir, "/version/", "/decision/", 1), ""); err != nil {
		return err
	}
	marker := dir + snapshot.RetiredName
	if err := deleteBlobsUnder(ctx, b, dir, marker); err != nil {
		return err
	}
	return deleteBlob(ctx, b, marker)
}

func deleteBlob(ctx context.Context, b *blob.Bucket, name string) error {
	if err := b.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return snapshot.WrapStoreError("delete", name, err)
	}
	return nil
}

// deleteBlobsUnder deletes every blob below prefix, except the named ones.
func deleteBlobsUnder(ctx context.Context, b *blob.Bucket, prefix string, except ...string) error {
	var names []string
	if err := snapshot.List(ctx, b, prefix, func(key string) error { names = append(names, key); return nil }); err != nil {
		return err
	}
	for _, name := range names {
		if slices.Contains(except, name) {
			continue
		}
		if err := deleteBlob(ctx, b, name); err != nil {
			return err
		}
	}
	return nil
}

// deleteOldChampionRecords deletes old champion records that name deleted versions, which are those numbered up to version.
func deleteOldChampionRecords(ctx context.Context, b *blob.Bucket, model string, version int64) error {
	c, err := ChampionChain(b, model)
	if err != nil {
		return err
	}
	last, serves, err := LastChampionRecord(ctx, c)
	if err != nil || serves == nil {
		return err
	}
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return err
	}
	end := int64(0)
	for _, n := range numbers {
		if n > last-keptChampionRecords || n >= serves.Seq {
			break
		}
		rec, err := ReadChampion(ctx, c, n)
		if errors.Is(err, tidemill.ErrCorrupt) { // a damaged record goes with the next intact one
			continue
		}
		if err != nil || rec.Version > version {
			break
		}
		end = n
	}
	return c.DeleteUpTo(ctx, end)
}

// deletedWhy is the reason in a deleted model's last champion record, which is a fence with no champion before it.
const deletedWhy = "the model was deleted"

// DeleteModel deletes a model's files and records. It leaves a final champion record, from which replicas learn that
// nothing serves, and the highest version number, above which later versions continue. It can be retried after a
// failure. No process may create or decide on versions of the model while it runs.
func DeleteModel(ctx context.Context, b *blob.Bucket, model, by string, at time.Time) error {
	numbers, err := ListVersions(ctx, b, model)
	if err != nil {
		return err
	}
	hist, err := summaryChain(b, model)
	if err != nil {
		return err
	}
	n, rec, err := lastSummaryRecord(ctx, hist)
	if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	champs, err := ChampionChain(b, model)
	if err != nil {
		return err
	}
	last, serves, err := LastChampionRecord(ctx, champs)
	if err != nil && last == 0 {
		return err
	}
	head := rec.Last
	if len(numbers) > 0 {
		head = max(head, numbers[len(numbers)-1])
	}
	if serves != nil {
		head = max(head, serves.Version)
	}
	at = at.Round(0).UTC()
	if err := appendSummaryRecord(ctx, hist, n+1, summaryRecord{Model: model, Last: head, Deleted: true, By: by, At: at}); err != nil {
		return err
	}
	err = AppendChampion(ctx, champs, tidemill.Champion{Model: model, Seq: last + 1, Fence: last, Since: 1, Kind: ChampionFence, By: by, Why: deletedWhy, At: at})
	if err != nil {
		return err
	}
	return deleteBlobsUnder(ctx, b, "models/"+model+"/", hist.Name(n+1), champs.Name(last+1))
}

// IsModelDeleted reports whether a model without a champion lacks one because it was deleted. c is its champion chain.
func IsModelDeleted(ctx context.Context, c *snapshot.Chain) (bool, error) {
	n, _, err := c.Last(ctx)
	for ; err == nil && n > 0; n-- {
		var rec tidemill.Champion
		if rec, err = ReadChampion(ctx, c, n); err == nil && (rec.Kind != ChampionFence || rec.Why == deletedWhy) {
			return rec.Why == deletedWhy, nil
		}
	}
	if errors.Is(err, tidemill.ErrNotFound) {
		return false, nil
	}
	return false, err
}
