package jobrecord

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/lease"
	"github.com/tidemill/tidemill/internal/snapshot"
)

// This file is about clusters whose nodes run different programs. A released program up to 1 writes a job's record without what it
// does not know of, and fails the job then. So later ones keep each record whole under another key, take it from there, and let such
// a job go on. They themselves leave alone what they do not know.

// wholePrefix is that of the records that hold jobs whole.
const wholePrefix = "whole."

// whole returns a job's record as a program wrote it that knew all of it; nil where there is none of its lineage.
func whole(ctx context.Context, records lease.Store, a *tidemill.Assignment) (*tidemill.Assignment, error) {
	e, err := records.Get(ctx, wholePrefix+a.Job)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var w tidemill.Assignment
	if err := json.Unmarshal(e.Value, &w); err != nil || w.Lineage != a.Lineage {
		return nil, nil // of another job of this name
	}
	return &w, nil
}

// KeepWhole keeps a copy of a job's record that older programs do not write to, unless there is one.
func KeepWhole(ctx context.Context, records lease.Store, a *tidemill.Assignment) error {
	w, err := whole(ctx, records, a)
	if err != nil || w != nil {
		return err
	}
	value, err := json.Marshal(a)
	if err != nil {
		return err
	}
	key := wholePrefix + a.Job
	e, err := records.Get(ctx, key)
	if errors.Is(err, tidemill.ErrNotFound) {
		_, err = records.Create(ctx, key, value)
	} else if err == nil {
		_, err = records.Update(ctx, key, value, e.Revision)
	}
	return err
}

// Complete gives a record that an older program wrote last what that one left out. Where that program had failed the job for what it did not
// know, the job goes on: revived is then true.
func Complete(ctx context.Context, records lease.Store, b *blob.Bucket, a *tidemill.Assignment) (revived bool, err error) {
	failed := a.State == tidemill.JobFailed
	if a.Program != 0 || tidemill.JobOver(a.State) && !failed {
		return false, nil
	}
	w, err := whole(ctx, records, a)
	if err != nil {
		return false, err
	}
	switch {
	case w != nil:
		a.Spec, a.Schema, a.Proof, a.Proofs, a.RivalOf = w.Spec, w.Schema, w.Proof, w.Proofs, w.RivalOf
	case failed && unknownTo(a.Reason):
		chain, err := snapshot.Snapshots(b, a.Job)
		if err != nil {
			return false, err
		}
		if _, m, err := snapshot.Latest(ctx, chain); err != nil {
			return false, err
		} else if m != nil && m.Lineage == a.Lineage {
			a.Spec = m.Spec
		}
	default:
		return false, nil
	}
	if failed {
		a.State, a.Reason = tidemill.JobRunning, ""
	}
	return failed, nil
}

// unknownTo reports whether a job failed because the program did not know what it or its snapshots say.
func unknownTo(reason string) bool {
	return strings.HasPrefix(reason, "unknown ") || strings.Contains(reason, "this program reads format") || strings.Contains(reason, "this program knows formats")
}
