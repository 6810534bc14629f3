package jobrecord

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// This file supports clusters whose nodes run different releases. An old binary (Program 0) drops unknown fields when
// it rewrites a job's record, and may then fail the job. Newer binaries therefore keep a complete copy of each record
// under another key, restore the dropped fields from it, and resume such a job. They do not touch records that have
// fields unknown to them.

// wholePrefix is the key prefix of the complete copies of job records.
const wholePrefix = "whole."

// readDowngradeBackup returns the complete copy of a job's record, or nil if there is none for the job's lineage.
func readDowngradeBackup(ctx context.Context, records lease.Store, a *tidemill.Assignment) (*tidemill.Assignment, error) {
	e, err := records.Get(ctx, wholePrefix+a.Job)
	if errors.Is(err, tidemill.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var w tidemill.Assignment
	if err := json.Unmarshal(e.Value, &w); err != nil || w.Lineage != a.Lineage {
		return nil, nil // the copy belongs to an earlier job of this name
	}
	return &w, nil
}

// StoreDowngradeBackup stores a complete copy of a job's record, unless one exists. Older binaries never write to the copy.
func StoreDowngradeBackup(ctx context.Context, records lease.Store, a *tidemill.Assignment) error {
	w, err := readDowngradeBackup(ctx, records, a)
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

// RestoreFieldsAfterDowngrade restores the fields that an older binary dropped from a record. If that binary had failed the job because of
// them, RestoreFieldsAfterDowngrade sets the job running again and returns true.
func RestoreFieldsAfterDowngrade(ctx context.Context, records lease.Store, b *blob.Bucket, a *tidemill.Assignment) (revived bool, err error) {
	failed := a.State == tidemill.JobFailed
	if a.Program != 0 || tidemill.JobOver(a.State) && !failed {
		return false, nil
	}
	w, err := readDowngradeBackup(ctx, records, a)
	if err != nil {
		return false, err
	}
	switch {
	case w != nil:
		a.Spec, a.Schema, a.Proof, a.Proofs, a.RivalOf = w.Spec, w.Schema, w.Proof, w.Proofs, w.RivalOf
		a.ProofRows, a.FewVersions = w.ProofRows, w.FewVersions
	case failed && isUnsupportedJobFailure(a.Reason):
		chain, err := snapshot.ManifestChain(b, a.Job)
		if err != nil {
			return false, err
		}
		if _, m, err := snapshot.LatestRecordNumber(ctx, chain); err != nil {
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

// isUnsupportedJobFailure reports whether a failure reason means that the binary did not support the job's spec or snapshot
// format.
func isUnsupportedJobFailure(reason string) bool {
	return strings.HasPrefix(reason, "unknown ") || strings.Contains(reason, "this program reads format") || strings.Contains(reason, "this program knows formats")
}
