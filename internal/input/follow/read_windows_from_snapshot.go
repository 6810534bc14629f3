package follow

import (
	"context"
	"errors"
	"slices"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// WindowSnapshot is the state of a job's windowed aggregates at one position in its topic.
type WindowSnapshot struct {
	Cut   tidemill.Cut
	Pages []*windowed.Pages // one set of pages per partition, or a single set if the job reads a merged log
}

// ReadWindowsFromSnapshot reads a job's windowed aggregates from a snapshot. It uses the newest snapshot that has all aggregates of
// plan, since a resubmitted job may have different columns. If the argument until is not nil, snapshots beyond those
// offsets are ignored. ReadWindowsFromSnapshot returns nil if no suitable snapshot remains. If merged is set, it reads the aggregates
// over the merged log of all partitions, instead of those of each partition.
func ReadWindowsFromSnapshot(ctx context.Context, b *blob.Bucket, job string, plan *windowed.Plan, merged bool, until tidemill.Cut) (*WindowSnapshot, error) {
	return readWindows(ctx, Start{Store: b, Job: job, At: until}, "", plan, merged)
}

// readWindows implements ReadWindowsFromSnapshot. It searches backwards from start.Snapshot if that still exists, and otherwise
// from the newest snapshot. Unless topic is empty, it ignores the snapshots of other topics.
func readWindows(ctx context.Context, start Start, topic string, plan *windowed.Plan, merged bool) (*WindowSnapshot, error) {
	b, until := start.Store, start.At
	if snapshot.CheckName("job", start.Job) != nil {
		return nil, nil
	}
	chain, err := snapshot.ManifestChain(b, start.Job)
	if err != nil {
		return nil, err
	}
	var m *snapshot.Manifest
	if start.Snapshot > 0 {
		m, err = snapshot.ReadManifest(ctx, chain, start.Snapshot)
	}
	if start.Snapshot == 0 || isSnapshotLost(err) {
		_, m, err = snapshot.LatestRecordNumber(ctx, chain)
	}
	for err == nil && m != nil {
		cut := m.Cut.OfTopic(m.StreamTopic, m.StreamTopic, m.Origins)
		fits := len(cut) == 1 || merged == (m.Spec.Train.Lanes > 0)
		fits = fits && (topic == "" || topic == m.StreamTopic)
		if fits && (until == nil || slices.Equal(until, until.Max(cut))) && hasAggregates(m, plan) {
			past, perr := readWindowSnapshot(ctx, b, m, cut, plan)
			if perr == nil || !isSnapshotLost(perr) {
				return past, perr
			}
		}
		if m.Parent == 0 {
			return nil, nil
		}
		m, err = snapshot.ReadManifest(ctx, chain, m.Parent)
	}
	if isSnapshotLost(err) {
		err = nil
	}
	return nil, err
}

// hasAggregates reports whether a snapshot contains all windowed aggregates of plan.
func hasAggregates(m *snapshot.Manifest, plan *windowed.Plan) bool {
	schema, err := rows.DecodeSchema(m.Schema)
	if err != nil {
		return false
	}
	was, err := windowed.Compile(&m.Spec, schema, nil)
	if err != nil {
		return false
	}
	lacks, _ := plan.Lacks(was)
	return len(lacks) == 0
}

// isSnapshotLost reports whether err means that a snapshot was garbage-collected or is damaged.
func isSnapshotLost(err error) bool {
	return errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrCorrupt)
}

func readWindowSnapshot(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest, cut tidemill.Cut, plan *windowed.Plan) (*WindowSnapshot, error) {
	r := windowPageSink{m: m, past: &WindowSnapshot{Cut: cut}}
	for range cut {
		pages := plan.FollowerPages()
		pages.WholeSums = m.Spec.Former.WholeSums
		r.past.Pages = append(r.past.Pages, pages)
		if m.Spec.Train.Lanes > 0 {
			break
		}
	}
	for _, t := range m.Layout.Tables {
		r.tables = append(r.tables, slices.IndexFunc(plan.Tables(), func(own windowed.Table) bool { return own.Name == t.Name && own.Dim == t.Dim }))
	}
	parts := slices.Clone(m.Parts)
	for i := range parts {
		parts[i].Blobs = slices.DeleteFunc(slices.Clone(parts[i].Blobs), func(info snapshot.Blob) bool {
			at := slices.IndexFunc(m.Layout.Tables, func(t snapshot.TableLayout) bool { return t.Name == info.Table })
			return at < 0 || r.tables[at] < 0
		})
	}
	return r.past, snapshot.ReadParts(ctx, b, parts, m.Layout, nil, &r)
}

// windowPageSink is a snapshot.StateSink that extracts the pages of windowed aggregates.
type windowPageSink struct {
	m      *snapshot.Manifest
	past   *WindowSnapshot
	tables []int // maps each table of the snapshot's layout to a table of the plan; -1 if it holds no pages
}

// Rows implements snapshot.StateSink.
func (r *windowPageSink) Rows(_, table int, ids []uint64, rows []float32) error {
	t := r.m.Layout.Tables[table]
	width := t.Width()
	for i, id := range ids {
		page := t.Weight(rows[i*width : (i+1)*width])
		p := windowed.OwnerPartition(page)
		o := tidemill.Origin{Topic: r.m.StreamTopic, Partition: p}
		if p >= 0 && p < len(r.m.Origins) && r.m.Origins[p].Topic != "" {
			o = r.m.Origins[p]
		}
		if o.Topic == r.m.StreamTopic && o.Partition >= 0 && o.Partition < len(r.past.Pages) {
			r.past.Pages[o.Partition].Restore(r.tables[table], id, page)
		}
	}
	return nil
}

// Block implements snapshot.StateSink.
func (r *windowPageSink) Block(int, snapshot.Block) error { return nil }

// Aux implements snapshot.StateSink.
func (r *windowPageSink) Aux(int, string, []byte) error { return nil }
