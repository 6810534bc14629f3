package snapshot

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/quant"
)

// Delta lists the rows in which a version differs from an earlier one, for processes that have the earlier version in
// memory. The version is complete without its delta. A version whose tables are stored as shared layers (a thin
// version) has no delta.
type Delta struct {
	Base int64 `json:"base"` // number of the earlier version
	// Blobs are table blobs with the rows that are new or changed since the base version. A table without a blob is
	// unchanged.
	Blobs []Blob `json:"blobs"`
}

// A table gets a delta if at most 1/deltaShare of its rows differ, or at most deltaFew rows.
const (
	deltaShare = 8
	deltaFew   = 1 << 10
)

// errNoDelta reports that a version gets no delta.
var errNoDelta = errors.New("the versions differ in more than a few rows")

// changedRows returns the rows in which v differs from the earlier version numbered v.Over. The argument tables holds the
// tables of v, sorted by id.
func (v *VersionFiles) changedRows(ctx context.Context, b *blob.Bucket, tables []Frozen) ([]Frozen, error) {
	size := 0
	for _, t := range tables {
		size += 8*len(t.IDs) + 4*len(t.Weights)
	}
	if v.Over == 0 || size < LargeTables {
		return nil, errNoDelta
	}
	m, err := ReadVersionManifest(ctx, b, v.Version.Model, v.Over)
	if err != nil {
		return nil, err
	}
	if m.Format == ThinFormat || m.Version.SpecHash != v.Version.SpecHash || m.Version.Lineage != v.Version.Lineage || len(m.Tables) != len(tables) {
		return nil, errNoDelta
	}
	out := make([]Frozen, len(tables))
	for i, t := range tables {
		if !reflect.DeepEqual(m.Tables[i], t.TableSpec) {
			return nil, errNoDelta
		}
		d := tableDiffer{new: t, out: Frozen{TableSpec: t.TableSpec}}
		for _, info := range m.Blobs {
			if info.Kind != KindTable || info.Table != t.Name {
				continue
			}
			if err := d.compareBlob(ctx, b, info); err != nil {
				return nil, err
			}
		}
		if err := d.addUpTo(len(t.IDs)); err != nil {
			return nil, err
		}
		out[i] = d.out
	}
	return out, nil
}

// tableDiffer collects the new and changed rows of a table while the rows of the old table are streamed in id order.
type tableDiffer struct {
	new Frozen
	at  int // index of the next unprocessed row of the new table
	out Frozen
}

// addUpTo adds the rows [d.at, end) of the new table to the output. It returns errNoDelta if the output gets too large.
func (d *tableDiffer) addUpTo(end int) error {
	t := &d.new
	d.out.IDs = append(d.out.IDs, t.IDs[d.at:end]...)
	d.out.Weights = append(d.out.Weights, t.Weights[d.at*t.Dim:end*t.Dim]...)
	d.at = end
	if len(d.out.IDs) > max(len(t.IDs)/deltaShare, deltaFew) {
		return errNoDelta
	}
	return nil
}

func (d *tableDiffer) compareBlob(ctx context.Context, b *blob.Bucket, info Blob) error {
	data, err := readVerifiedBlob(ctx, b, info)
	if err != nil {
		return err
	}
	f, err := openArrowFile(data, versionTableSchema(d.new.TableSpec, quant.Float32))
	for i := 0; err == nil && i < f.numBatches(); i++ {
		err = f.read(i, func(rec arrow.RecordBatch) error {
			return d.compareRows(rec.Column(0).(*array.Uint64).Uint64Values(), vectorValues(rec.Column(1), d.new.Dim))
		})
	}
	return err
}

// compareRows compares a batch of the old table's rows with the new table.
func (d *tableDiffer) compareRows(ids []uint64, weights []float32) error {
	t := &d.new
	for i, id := range ids {
		next := d.at
		for next < len(t.IDs) && t.IDs[next] < id {
			next++
		}
		if next == len(t.IDs) || t.IDs[next] != id {
			return errNoDelta // a delta cannot express a deleted row
		}
		if next > d.at {
			if err := d.addUpTo(next); err != nil {
				return err
			}
		}
		if bytes.Equal(arrow.Float32Traits.CastToBytes(weights[i*t.Dim:(i+1)*t.Dim]), arrow.Float32Traits.CastToBytes(t.Weights[next*t.Dim:(next+1)*t.Dim])) {
			d.at++
		} else if err := d.addUpTo(next + 1); err != nil {
			return err
		}
	}
	return nil
}

// check rejects a delta whose blobs have impossible kinds or sizes.
func (d *Delta) check() error {
	for _, info := range d.Blobs {
		if info.Kind != KindTable || info.Bytes < 0 || info.Rows < 0 || info.Rows > info.Bytes/4 {
			return fmt.Errorf("manifest is %w: %d rows in %d bytes of a delta", tidemill.ErrCorrupt, info.Rows, info.Bytes)
		}
	}
	return nil
}

// ReadDelta is like ReadVersionInBackground, but the returned tables contain only the rows that differ from version
// m.Delta.Base. m must have a delta.
func ReadDelta(ctx context.Context, b *blob.Bucket, m *VersionManifest, how *Beside) (*VersionFiles, error) {
	part := *m
	part.Blobs = slices.Clone(m.Delta.Blobs)
	for _, info := range m.Blobs {
		if info.Kind != KindTable {
			part.Blobs = append(part.Blobs, info)
		}
	}
	return readVersion(ctx, b, &part, how)
}
