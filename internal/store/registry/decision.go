package registry

import (
	"context"
	"fmt"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// # Further members of a stored decision
//
// For jobs with gate.prove: line, the field line holds the state from which the judge resumes after a restart (LineState). It has the
// accounts (the gate's running evidence), row counts, and counted, the cut up to which rows are included. The newest line applies. A
// program that does not support it starts new accounts. Fields are only ever added, and a missing field is a valid zero: for example, a
// state without record builds its records as a new job does.

// WriteDecision appends a decision to a version's decision chain and returns its number, starting at 1. Earlier
// decisions are kept, for example when a held version is published later. tidemill.ErrExists means that another process
// wrote a decision at the same time; the caller should read it and decide again. NaN and infinite evidence values are
// omitted.
func WriteDecision(ctx context.Context, b *blob.Bucket, d tidemill.Decision) (int64, error) {
	c, err := decisionChain(b, d.Model, d.Version)
	if err != nil {
		return 0, err
	}
	switch d.Decision {
	case tidemill.Published, tidemill.Held, tidemill.Rejected, tidemill.Superseded:
	default:
		return 0, tidemill.Invalid("decision %q", "decide published, held, rejected or superseded", snapshot.TruncateText(d.Decision))
	}
	d.At = d.At.Round(0).UTC()
	d.Evidence = slices.Clone(d.Evidence)
	for i := range d.Evidence {
		d.Evidence[i].Values = snapshot.WithoutNonFiniteValues(d.Evidence[i].Values)
	}
	record, err := snapshot.EncodeChecksummed(&d)
	if err != nil {
		return 0, err
	}
	last, _, err := c.Last(ctx)
	if err != nil {
		return 0, err
	}
	return last + 1, c.AppendUnique(ctx, last+1, record)
}

// ReadDecision returns the last decision on a version, or tidemill.ErrNotFound when there is
// none yet.
func ReadDecision(ctx context.Context, b *blob.Bucket, model string, version int64) (tidemill.Decision, error) {
	c, err := decisionChain(b, model, version)
	if err != nil {
		return tidemill.Decision{}, err
	}
	n, data, err := c.Last(ctx)
	if err != nil {
		return tidemill.Decision{}, err
	}
	if n == 0 {
		return tidemill.Decision{}, fmt.Errorf("decision on version %d of model %s: %w", version, model, tidemill.ErrNotFound)
	}
	return decodeDecision(c.Name(n), data, model, version)
}

// ReadDecisions returns all decisions on a version, oldest first.
func ReadDecisions(ctx context.Context, b *blob.Bucket, model string, version int64) ([]tidemill.Decision, error) {
	c, err := decisionChain(b, model, version)
	if err != nil {
		return nil, err
	}
	all, err := c.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	out := make([]tidemill.Decision, len(all))
	for i, n := range all {
		data, err := c.Read(ctx, n)
		if err != nil {
			return nil, err
		}
		if out[i], err = decodeDecision(c.Name(n), data, model, version); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func decodeDecision(name string, data []byte, model string, version int64) (tidemill.Decision, error) {
	var d tidemill.Decision
	if err := snapshot.DecodeChecksummed(data, &d); err != nil {
		return tidemill.Decision{}, fmt.Errorf("blob %s: %w", name, err)
	}
	if d.Model != model || d.Version != version {
		return tidemill.Decision{}, snapshot.CorruptError(name, "it belongs to version %d of model %q", d.Version, snapshot.TruncateText(d.Model))
	}
	return d, nil
}

func decisionChain(b *blob.Bucket, model string, version int64) (*snapshot.Chain, error) {
	if _, err := snapshot.VersionPrefix(model, version); err != nil {
		return nil, err
	}
	return snapshot.NewChain(b, "models/"+model+"/decision/"+snapshot.Number(version)+"/", ".json"), nil
}
