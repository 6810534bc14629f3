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

// This file is about what stays of versions whose own records are gone: a line each, many lines to a
// record of the chain models/MODEL/history/, and the highest number that a version ever had.

const (
	wholeRecords = 100 // retired versions that keep manifest and decisions
	perRecord    = 100 // versions that are joined at a time
	keptRecords  = 50  // of the history: what is older goes
	keptCrowns   = 1000
)

// Past is a version whose manifest and decisions are gone.
type Past struct {
	tidemill.Version
	Decision  string `json:"decision"`
	Withdrawn bool   `json:"withdrawn,omitempty"`
	Reason    string `json:"reason"`
	By        string `json:"by"`
}

// historyRecord joins versions. One that Deleted is set of says that the model was deleted.
type historyRecord struct {
	Model    string    `json:"model"`
	Last     int64     `json:"last"` // the highest number that a version of the model had by then
	Versions []Past    `json:"versions,omitempty"`
	Deleted  bool      `json:"deleted,omitempty"`
	By       string    `json:"by"`
	At       time.Time `json:"at"`
}

func history(b *blob.Bucket, model string) (*snapshot.Chain, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "models/"+model+"/history/", ".json"), nil
}

// lastHistory returns the newest record of a model's history and its number; 0: there is none.
func lastHistory(ctx context.Context, c *snapshot.Chain) (int64, historyRecord, error) {
	var rec historyRecord
	n, data, err := c.Last(ctx)
	if err == nil && n > 0 {
		err = snapshot.Unseal(data, &rec)
	}
	return n, rec, err
}

// Head returns the highest number that a version of a model had whose records are gone; 0: there is none.
func Head(ctx context.Context, b *blob.Bucket, model string) (int64, error) {
	c, err := history(b, model)
	if err != nil {
		return 0, err
	}
	_, rec, err := lastHistory(ctx, c)
	return rec.Last, err
}

// History returns the versions of a model whose own records are gone, ascending, as far back as it goes.
func History(ctx context.Context, b *blob.Bucket, model string) ([]Past, error) {
	c, err := history(b, model)
	if err != nil {
		return nil, err
	}
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var out []Past
	for _, n := range numbers {
		data, err := c.Read(ctx, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue // it has just become too old
		}
		var rec historyRecord
		if err == nil {
			err = snapshot.Unseal(data, &rec)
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

// Compact joins the records of versions that were retired long ago, so that a model which publishes for
// years takes bounded room. It writes first and removes then; who was interrupted goes on.
func Compact(ctx context.Context, b *blob.Bucket, model, by string, at time.Time) error {
	versions, err := VersionFolders(ctx, b, model)
	if err != nil {
		return err
	}
	if len(versions) <= wholeRecords { // as many stay, also where somebody was interrupted
		return nil
	}
	c, err := history(b, model)
	if err != nil {
		return err
	}
	last, rec, err := lastHistory(ctx, c)
	if err != nil {
		return err
	}
	joined := map[int64]bool{}
	for _, v := range rec.Versions {
		joined[v.Number] = true
	}
	var old []int64
	for _, v := range versions {
		switch {
		case joined[v.Number]: // by somebody who did not come to remove it
			if err := removeVersion(ctx, b, model, v.Number); err != nil {
				return err
			}
		case v.Gone && !v.Held:
			old = append(old, v.Number)
		}
	}
	if len(old) < wholeRecords+perRecord {
		return nil
	}
	next := historyRecord{Model: model, Last: versions[len(versions)-1].Number, By: by, At: at.Round(0).UTC()}
	for _, n := range old[:perRecord] {
		p, err := past(ctx, b, model, n)
		if err != nil {
			return err
		}
		next.Versions = append(next.Versions, p)
	}
	if err := appendHistory(ctx, c, last+1, next); err != nil {
		return err
	}
	for _, v := range next.Versions {
		if err := removeVersion(ctx, b, model, v.Number); err != nil {
			return err
		}
	}
	if err := trim(ctx, b, c, last+1-keptRecords); err != nil {
		return err
	}
	return trimChampions(ctx, b, model, next.Versions[len(next.Versions)-1].Number)
}

func appendHistory(ctx context.Context, c *snapshot.Chain, n int64, rec historyRecord) error {
	data, err := snapshot.Seal(&rec)
	if err != nil {
		return err
	}
	return c.Append(ctx, n, data)
}

// past returns what is to stay of a version. A damaged record loses what it said.
func past(ctx context.Context, b *blob.Bucket, model string, n int64) (Past, error) {
	p := Past{}
	var err error
	if p.Version, err = ReadVersionRecord(ctx, b, model, n); err != nil && !lost(err) {
		return p, err
	}
	p.Model, p.Number, p.Origins = model, n, nil
	d, err := ReadDecision(ctx, b, model, n)
	if err != nil && !lost(err) {
		return p, err
	}
	p.Decision, p.Withdrawn, p.Reason, p.By = d.Decision, d.Withdrawn, d.Reason, d.By
	return p, nil
}

// removeVersion removes the records of a version, its manifest last: that is what says that it is there.
func removeVersion(ctx context.Context, b *blob.Bucket, model string, n int64) error {
	dir, err := snapshot.VersionPrefix(model, n)
	if err != nil {
		return err
	}
	if err := removeAll(ctx, b, strings.Replace(dir, "/version/", "/decision/", 1), ""); err != nil {
		return err
	}
	manifest := dir + "manifest.json"
	if err := removeAll(ctx, b, dir, manifest); err != nil {
		return err
	}
	return remove(ctx, b, manifest)
}

func remove(ctx context.Context, b *blob.Bucket, name string) error {
	if err := b.Delete(ctx, name); err != nil && gcerrors.Code(err) != gcerrors.NotFound {
		return snapshot.StoreError("delete", name, err)
	}
	return nil
}

// removeAll removes every blob below prefix but those named.
func removeAll(ctx context.Context, b *blob.Bucket, prefix string, but ...string) error {
	var names []string
	if err := snapshot.List(ctx, b, prefix, func(key string) error { names = append(names, key); return nil }); err != nil {
		return err
	}
	for _, name := range names {
		if slices.Contains(but, name) {
			continue
		}
		if err := remove(ctx, b, name); err != nil {
			return err
		}
	}
	return nil
}

// trim removes the records of a chain up to number n, from the front.
func trim(ctx context.Context, b *blob.Bucket, c *snapshot.Chain, n int64) error {
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return err
	}
	for _, have := range numbers[:max(0, len(numbers)-1)] {
		if have > n {
			break
		}
		if err := remove(ctx, b, c.Name(have)); err != nil {
			return err
		}
	}
	return nil
}

// trimChampions removes old champion records of versions up to number version, which are gone.
func trimChampions(ctx context.Context, b *blob.Bucket, model string, version int64) error {
	c, err := Champions(b, model)
	if err != nil {
		return err
	}
	last, serves, err := LastChampion(ctx, c)
	if err != nil || serves == nil {
		return err
	}
	numbers, err := c.List(ctx, 0)
	if err != nil {
		return err
	}
	end := int64(0)
	for _, n := range numbers {
		if n > last-keptCrowns || n >= serves.Seq {
			break
		}
		rec, err := ReadChampion(ctx, c, n)
		if err != nil || rec.Version > version {
			break
		}
		end = n
	}
	return trim(ctx, b, c, end)
}

// deletedWhy is what the last champion record of a deleted model says: a fence behind which nothing served.
const deletedWhy = "the model was deleted"

// DeleteModel removes what there is of a model. Its last champion record and the highest number of its
// versions stay: replicas learn from the one that nothing serves, and later versions go on above the other. It
// can be repeated after a failure. Nobody may make versions of the model, or decide on them, meanwhile.
func DeleteModel(ctx context.Context, b *blob.Bucket, model, by string, at time.Time) error {
	numbers, err := ListVersions(ctx, b, model)
	if err != nil {
		return err
	}
	hist, err := history(b, model)
	if err != nil {
		return err
	}
	n, rec, err := lastHistory(ctx, hist)
	if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
		return err
	}
	champs, err := Champions(b, model)
	if err != nil {
		return err
	}
	last, serves, err := LastChampion(ctx, champs)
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
	if err := appendHistory(ctx, hist, n+1, historyRecord{Model: model, Last: head, Deleted: true, By: by, At: at}); err != nil {
		return err
	}
	err = AppendChampion(ctx, champs, tidemill.Champion{Model: model, Seq: last + 1, Fence: last, Since: 1, Kind: ChampionFence, By: by, Why: deletedWhy, At: at})
	if err != nil {
		return err
	}
	return removeAll(ctx, b, "models/"+model+"/", hist.Name(n+1), champs.Name(last+1))
}

// Deleted reports whether a model that has no champion had one and was deleted.
func Deleted(ctx context.Context, c *snapshot.Chain) (bool, error) {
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
