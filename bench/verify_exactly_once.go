package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/apache/arrow-go/v18/arrow/array"
	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/source"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// appendedRowIndex records the appended rows. It holds the feature ids of each row, indexed by partition and offset.
type appendedRowIndex struct {
	ids  [][][2]uint64
	rows int64
}

// indexAppendedRows reads a topic with the rows of the counting job. Each row from 0 to rows−1 must occur exactly once. The
// error lists the first rows that do not.
func indexAppendedRows(ctx context.Context, streamURL, name string, m *model.Model, rows int64) (*appendedRowIndex, error) {
	nc, err := broker.Dial(ctx, streamURL, broker.DialConfig{Name: "ledger"})
	if err != nil {
		return nil, err
	}
	defer nc.Close()
	stream, err := natsource.New(nc, natsource.Config{})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	topic, err := stream.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return nil, err
	}
	l := &appendedRowIndex{ids: make([][][2]uint64, info.Partitions)}
	seen := make([]uint8, rows)
	for p := range info.Partitions {
		if err := l.read(ctx, topic, p, info.Next[p], m, seen); err != nil {
			return nil, err
		}
		l.rows += info.Next[p]
	}
	var wrong []error
	for id, n := range seen {
		if n != 1 && len(wrong) < 10 {
			wrong = append(wrong, fmt.Errorf("acknowledged row %d is in the topic %d times: %w", id, n, tidemill.ErrCorrupt))
		}
	}
	return l, errors.Join(wrong...)
}

func (l *appendedRowIndex) read(ctx context.Context, topic source.Topic, p int, next int64, m *model.Model, seen []uint8) error {
	w := m.Plan.NewWorkspace()
	var in engine.Inputs
	for batch, err := range source.Scan(ctx, topic, p, tidemill.Range{Next: next}, 4096) {
		if err != nil {
			return err
		}
		column, ok := batch.Rows.Column(batch.Rows.Schema().FieldIndices("id")[0]).(*array.Int64)
		if !ok {
			return fmt.Errorf("column id is not of type int64: %w", tidemill.ErrCorrupt)
		}
		for _, id := range column.Int64Values() {
			if id < 0 || id >= int64(len(seen)) {
				return fmt.Errorf("row %d in partition %d was never produced: %w", id, p, tidemill.ErrCorrupt)
			}
			seen[id]++
		}
		if err := m.Plan.Sparse(w, &in, batch.Rows, nil); err != nil {
			return err
		}
		for i := range in.N {
			l.ids[p] = append(l.ids[p], [2]uint64{in.IDs[2*i], in.IDs[2*i+1]})
		}
	}
	return nil
}

// countingJobWeights holds a counting job's parameters as read from a snapshot. It implements snapshot.StateSink.
type countingJobWeights struct {
	width  int
	counts map[uint64]float32
	bias   float32
	twice  int // number of duplicate ids in the snapshot
}

func (s *countingJobWeights) Rows(_, _ int, ids []uint64, rows []float32) error {
	for i, id := range ids {
		if _, ok := s.counts[id]; ok {
			s.twice++
		}
		s.counts[id] = rows[i*s.width]
	}
	return nil
}

func (s *countingJobWeights) Block(_ int, b snapshot.Block) error {
	if len(b.Weight) == 1 {
		s.bias += b.Weight[0]
	}
	return nil
}

// weightsToRowCounts converts the model's weights to row counts, for a job in which each row adds ±countsStep to a weight. The
// division is exact, because countsStep is a power of two.
func (s *countingJobWeights) weightsToRowCounts() {
	step := float32(math.Copysign(countsStep, float64(s.bias)))
	for id := range s.counts {
		s.counts[id] /= step
	}
	s.bias /= step
}

func (s *countingJobWeights) Aux(int, string, []byte) error { return nil }

// verifySnapshot reads a snapshot and verifies that it counts each row below its cut exactly once, and no other row.
func (l *appendedRowIndex) verifySnapshot(ctx context.Context, b *blob.Bucket, m *snapshot.Manifest) error {
	s := &countingJobWeights{width: m.Layout.Tables[0].Width(), counts: map[uint64]float32{}}
	if err := snapshot.ReadParts(ctx, b, m.Parts, m.Layout, nil, s); err != nil {
		return fmt.Errorf("snapshot %d: %w", m.Number, err)
	}
	s.weightsToRowCounts()
	return l.compareCounts(s, m)
}

// compareCounts compares the state that a snapshot holds with the rows below its cut.
func (l *appendedRowIndex) compareCounts(s *countingJobWeights, m *snapshot.Manifest) error {
	wrong := func(format string, args ...any) error {
		return fmt.Errorf("snapshot %d: %s: %w", m.Number, fmt.Sprintf(format, args...), tidemill.ErrCorrupt)
	}
	want := make(map[uint64]float32, len(s.counts))
	for p, ids := range l.ids {
		if m.Cut[p] > int64(len(ids)) {
			return wrong("its cut %d in partition %d lies after the log's end %d", m.Cut[p], p, len(ids))
		}
		for _, pair := range ids[:m.Cut[p]] {
			want[pair[0]]++
			want[pair[1]]++
		}
	}
	rows := m.Cut.Rows()
	switch {
	case m.Examples != rows:
		return wrong("it reports %d examples, but its cut holds %d", m.Examples, rows)
	case s.bias != float32(rows):
		return wrong("its bias counts %v rows, not %d", s.bias, rows)
	case s.twice > 0:
		return wrong("%d ids are in it more than once", s.twice)
	case len(m.BadRows) > 0:
		return wrong("%d rows were skipped as bad rows", len(m.BadRows))
	}
	bad, first := 0, ""
	for p, ids := range l.ids {
		for at, pair := range ids[:m.Cut[p]] {
			if got := s.counts[pair[0]]; got != want[pair[0]] {
				bad++
				if first == "" {
					first = fmt.Sprintf("the row at offset %d of partition %d counts %v times", at, p, got)
				}
			}
		}
	}
	for id, n := range want {
		if s.counts[id] != n && bad == 0 {
			bad++
			first = fmt.Sprintf("id %x counts %v times, not %v", id, s.counts[id], n)
		}
	}
	if bad > 0 {
		return wrong("%d of %d rows are not counted once; %s", bad, rows, first)
	}
	if len(s.counts) != len(want) {
		return wrong("it holds %d ids, and its rows have %d", len(s.counts), len(want))
	}
	return nil
}

// snapshotCheckResults holds the results of checking a job's chain of snapshots.
type snapshotCheckResults struct {
	snapshots int   // number of committed snapshots
	checked   int   // number of snapshots that were compared row by row
	shared    int64 // number of rounds in the snapshots that had several pushes
	last      *snapshot.Manifest
}

// verifyAllSnapshots compares every remaining snapshot of the job with the ledger of appended rows. It also checks that the last
// snapshot covers all those rows, and that offsets never decrease within one history of snapshots (a lineage).
func (l *appendedRowIndex) verifyAllSnapshots(ctx context.Context, b *blob.Bucket) (snapshotCheckResults, error) {
	var a snapshotCheckResults
	chain, err := snapshot.ManifestChain(b, countsJob)
	if err != nil {
		return a, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return a, err
	}
	slices.Sort(numbers)
	var errs []error
	for _, n := range numbers {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if m.Fence != nil {
			continue
		}
		a.snapshots++
		if a.last != nil && a.last.Lineage == m.Lineage {
			for p := range m.Cut {
				if m.Cut[p] < a.last.Cut[p] {
					errs = append(errs, fmt.Errorf("snapshot %d goes back in partition %d from %d to %d: %w",
						m.Number, p, a.last.Cut[p], m.Cut[p], tidemill.ErrCorrupt))
				}
			}
		}
		a.last = m
		for _, run := range m.Schedule {
			if len(run.Steps) > 1 {
				a.shared += run.Rounds
			}
		}
		if err := l.verifySnapshot(ctx, b, m); err != nil {
			errs = append(errs, err)
		}
		a.checked++
	}
	if a.last == nil {
		errs = append(errs, fmt.Errorf("no snapshot was committed: %w", tidemill.ErrCorrupt))
	} else if a.last.Cut.Rows() != l.rows {
		errs = append(errs, fmt.Errorf("the last snapshot holds %d rows, %d were acknowledged: %w", a.last.Cut.Rows(), l.rows, tidemill.ErrCorrupt))
	}
	return a, errors.Join(errs...)
}
