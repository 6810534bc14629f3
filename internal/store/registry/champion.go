package registry

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Further stored records
//
// A rollback by gate is automatic: the champion's files were damaged, or it became worse than the constant baseline, and an earlier
// champion serves again. why gives the cause. A reader skips a damaged record and uses the previous one. When a trainer starts, it
// reconstructs the damaged record from the decisions and appends it, with a why that names the damaged record.
//
// A takeover means that an import or a copy of a rival's version serves because it was proven better.
//
// With frozen, a record of kind gate serves its version without live updates. A program that does not support the field keeps applying
// them.
//
// label/ is a chain of records, of which the last 100 are kept. A record has model, seq and labels, which maps every current label to its
// version's number. It also describes the change that created it: name, version (0 if the label was removed), by, why and at. The last
// intact record applies. A labelled version keeps its files.
//
// history/ is a chain of records about versions whose own records have been removed. A record has model, last (the highest version number
// that the model has had), versions (the manifest's entry for each version, with decision, withdrawn, reason and by), deleted, by and at. A
// record with deleted invalidates everything before it. The matching champion record is a fence with since: 1 and the reason "the model was
// deleted".

// ChampionChain returns the chain of a model's champion records.
func ChampionChain(b *blob.Bucket, model string) (*snapshot.Chain, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "models/"+model+"/champion/", ".json"), nil
}

// AppendChampion appends rec to a model's champion chain as record number rec.Seq. See Chain.Append for its errors.
func AppendChampion(ctx context.Context, c *snapshot.Chain, rec tidemill.Champion) error {
	if err := snapshot.CheckName("model", rec.Model); err != nil {
		return err
	}
	if fence := rec.Kind == ChampionFence; rec.Version < 0 || fence != (rec.Version == 0) {
		return tidemill.Invalid("champion record of kind %q names version %d", "a fence must have version 0, and any other record a positive version", snapshot.TruncateText(rec.Kind), rec.Version)
	}
	rec.At = rec.At.Round(0).UTC()
	record, err := snapshot.EncodeChecksummed(&rec)
	if err != nil {
		return err
	}
	return c.Append(ctx, rec.Seq, record)
}

// ChampionFence is the kind of a champion record that names no version. It only occupies a record number, to fence off
// the previous writer.
const ChampionFence = "fence"

// ChampionGate is the kind of a champion record that the gate wrote because the version passed.
const ChampionGate = "gate"

// FirstFenceAfterChampion returns the number of the record that follows the current champion's record. All records from
// there on are fences, and the next fence stores this number in its Since field. The argument is the record that
// LastChampionRecord returned, and may be nil.
func FirstFenceAfterChampion(serves *tidemill.Champion) int64 {
	if serves == nil {
		return 1
	}
	return serves.Seq + 1
}

// ReadChampion returns record n of a model's champion chain. The record may be a fence.
func ReadChampion(ctx context.Context, c *snapshot.Chain, n int64) (tidemill.Champion, error) {
	data, err := c.Read(ctx, n)
	if err != nil {
		return tidemill.Champion{}, err
	}
	return decodeChampion(c, n, data)
}

func decodeChampion(c *snapshot.Chain, n int64, data []byte) (tidemill.Champion, error) {
	var rec tidemill.Champion
	if err := snapshot.DecodeChecksummed(data, &rec); err != nil {
		return tidemill.Champion{}, fmt.Errorf("blob %s: %w", c.Name(n), err)
	}
	if rec.Seq != n {
		return tidemill.Champion{}, snapshot.CorruptError(c.Name(n), "it contains record number %d", rec.Seq)
	}
	return rec, nil
}

// LastChampionRecord returns the number of a model's last champion record, or 0 if there is none. It also returns the last
// record that is not a fence, which identifies the champion, or nil if there is none yet.
//
// If it returns an error and last is above 0, the error names a damaged record and wraps tidemill.ErrCorrupt. serves is
// then the newest intact record before the damaged one. Writers continue the chain after the damaged record.
func LastChampionRecord(ctx context.Context, c *snapshot.Chain) (last int64, serves *tidemill.Champion, err error) {
	last, data, err := c.Last(ctx)
	if err != nil || last == 0 {
		return 0, nil, err
	}
	var damage error
	rec, err := decodeChampion(c, last, data)
	for n := last; err != nil || rec.Kind == ChampionFence; rec, err = ReadChampion(ctx, c, n) {
		switch {
		case err == nil:
			n = snapshot.LastRecordBeforeFences(rec.Seq, rec.Since)
		case errors.Is(err, tidemill.ErrCorrupt):
			damage = cmp.Or(damage, err)
			n--
		default:
			return 0, nil, err
		}
		if n == 0 {
			return last, nil, damage
		}
	}
	return last, &rec, damage
}

// Serving returns a model's current champion record, which names a version or a constant baseline. It returns nil if
// nothing serves yet. It skips damaged records.
func Serving(ctx context.Context, b *blob.Bucket, model string) (*tidemill.Champion, error) {
	return CurrentChampionWithHint(ctx, b, model, 0)
}

// CurrentChampionWithHint returns a model's current champion record. Unlike Serving, it starts reading at the given record number
// instead of listing the whole chain. The number is only a hint: the record may no longer exist, for example after the
// model was deleted or restored.
func CurrentChampionWithHint(ctx context.Context, b *blob.Bucket, model string, seen int64) (*tidemill.Champion, error) {
	c, err := ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	c.HintRecordExists(seen)
	last, serves, err := LastChampionRecord(ctx, c)
	if err != nil && last == 0 {
		if seen > 0 && errors.Is(err, tidemill.ErrCorrupt) {
			return Serving(ctx, b, model)
		}
		return nil, err
	}
	return serves, nil
}

// FallbackChampion returns the newest intact record before rec that names a lower version number, or nil. That version is
// the fallback if the files of rec's version are damaged. Higher versions are skipped, because they were abandoned in
// favour of rec's.
func FallbackChampion(ctx context.Context, c *snapshot.Chain, rec *tidemill.Champion) (*tidemill.Champion, error) {
	for n := rec.Seq - 1; n > 0; {
		was, err := ReadChampion(ctx, c, n)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrNotFound) {
			return nil, err
		}
		if was.Version != 0 && was.Version < rec.Version {
			return &was, nil
		}
		if was.Kind == ChampionFence {
			n = snapshot.LastRecordBeforeFences(n, was.Since)
		} else {
			n--
		}
	}
	return nil, nil
}

// LastPromotion returns the newest record that made the given version the champion, or nil if it never served.
func LastPromotion(ctx context.Context, b *blob.Bucket, model string, version int64) (*tidemill.Champion, error) {
	chain, err := ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	for _, n := range slices.Backward(numbers) {
		c, err := ReadChampion(ctx, chain, n)
		if err != nil && !errors.Is(err, tidemill.ErrCorrupt) && !errors.Is(err, tidemill.ErrNotFound) {
			return nil, err
		}
		if err == nil && c.Version == version {
			return &c, nil
		}
	}
	return nil, nil
}

// ChampionAllowsDeltas reports whether a champion record lets live updates serve on top of its version.
func ChampionAllowsDeltas(rec *tidemill.Champion) bool {
	return rec.Kind == ChampionGate && !rec.Frozen && len(rec.Constant) == 0
}

// IsOperatorChoice reports whether a champion record holds an operator's choice, which the gate does not override.
func IsOperatorChoice(rec *tidemill.Champion) bool {
	return rec.Kind != ChampionGate && rec.By != "gate"
}
