package jobrecord

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// Read returns a job's record, or tidemill.ErrNotFound.
func Read(ctx context.Context, records lease.Store, job string) (tidemill.Assignment, error) {
	var a tidemill.Assignment
	e, err := records.Get(ctx, wire.JobPrefix+job)
	if err != nil {
		return a, err
	}
	return a, decode(&e, &a)
}

// ReadAll returns the records of all jobs.
func ReadAll(ctx context.Context, records lease.Store) ([]tidemill.Assignment, error) {
	entries, err := records.List(ctx, wire.JobPrefix)
	if err != nil {
		return nil, err
	}
	all := make([]tidemill.Assignment, len(entries))
	for i := range entries {
		if err := decode(&entries[i], &all[i]); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// Decode returns the record that a value of the records store holds, upgraded if an earlier release has written it. The error wraps
// tidemill.ErrCorrupt, or tidemill.ErrInvalid if the format is too new.
func Decode(value []byte) (tidemill.Assignment, error) {
	a, _, err := decodeWithFormat(value)
	return a, err
}

func decodeWithFormat(value []byte) (tidemill.Assignment, int, error) {
	var stored struct {
		tidemill.Assignment

		Format int `json:"format"`
	}
	err := json.Unmarshal(value, &stored)
	if stored.Format > tidemill.JobRecordFormat {
		return stored.Assignment, stored.Format, tidemill.Invalid("the job's record has format %d, but this program reads formats up to %d",
			"use the program that wrote it, or a newer one", stored.Format, tidemill.JobRecordFormat)
	}
	if err == nil {
		err = upgrade.Job(value, stored.Format, &stored.Assignment)
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", tidemill.ErrCorrupt, err)
	}
	return stored.Assignment, stored.Format, err
}

func decode(e *lease.Entry, a *tidemill.Assignment) (err error) {
	if *a, err = Decode(e.Value); err != nil {
		return fmt.Errorf("the record of job %q: %w", strings.TrimPrefix(e.Key, wire.JobPrefix), err)
	}
	return nil
}

// RawRecord is a job's record before it is decoded.
type RawRecord struct{ entry lease.Entry }

// JobName returns the job's name, which is known even if the record is damaged.
func (s *RawRecord) JobName() string { return strings.TrimPrefix(s.entry.Key, wire.JobPrefix) }

// Revision returns the record's revision in the store.
func (s *RawRecord) Revision() uint64 { return s.entry.Revision }

// Decode returns the record, or tidemill.ErrCorrupt.
func (s *RawRecord) Decode() (a tidemill.Assignment, err error) {
	err = decode(&s.entry, &a)
	return a, err
}

// List returns the records of all jobs, sorted by name. Unlike ReadAll, it does not fail on a damaged one.
func List(ctx context.Context, records lease.Store) ([]RawRecord, error) {
	entries, err := records.List(ctx, wire.JobPrefix)
	if err != nil {
		return nil, err
	}
	all := make([]RawRecord, len(entries))
	for i, e := range entries {
		all[i].entry = e
	}
	slices.SortFunc(all, func(a, b RawRecord) int { return strings.Compare(a.entry.Key, b.entry.Key) })
	return all, nil
}

// JobNames lists the jobs that have a record, sorted.
func JobNames(ctx context.Context, records lease.Store) ([]string, error) {
	all, err := List(ctx, records)
	var names []string
	for i := range all {
		names = append(names, all[i].JobName())
	}
	return names, err
}

// Delete removes a job's record.
func Delete(ctx context.Context, records lease.Store, job string) error {
	if e, err := records.Get(ctx, upgrade.JobRecordCopy(job)); err == nil {
		if err := records.Delete(ctx, e.Key, e.Revision); err != nil {
			return err
		}
	}
	e, err := records.Get(ctx, wire.JobPrefix+job)
	if err != nil {
		return err
	}
	return records.Delete(ctx, e.Key, e.Revision)
}
