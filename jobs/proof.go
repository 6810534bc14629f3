package jobs

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
)

// This file says where a job takes cuts for the gate to judge it by, beside those that its spec asks for.

// leastFresh is how many rows have to follow a cut for the gate to judge its version: the cut comes at the end of a batch, and the
// gate looks after each 50th row or so.
func leastFresh(s *tidemill.Spec) int64 {
	return s.Gate.MinExamples + s.Gate.MinExamples/20 + int64(s.Train.Batch)
}

// tenthOf returns the rows from one snapshot to the next of a job that ends after so few that no version could be proven on
// those after it; 0 for any other. There the gate judges the line of all versions.
func tenthOf(s *tidemill.Spec, rows int64) int64 {
	if s.Gate.Lined() || rows >= 2*leastFresh(s) || rows < 10 || s.Gate.Mode == tidemill.GateOff || s.Gate.Every > 0 {
		return 0
	}
	return (rows + 9) / 10
}

// tenths returns Assignment.Proofs for a topic that ends at next: the places where a tenth of the rows has been trained, two tenths, and so
// on. Where versions come at a pace of their own there is only the last.
func tenths(s *tidemill.Spec, next tidemill.Cut) []int64 {
	next = next.Clone()
	for p, end := range s.Train.End[:min(len(s.Train.End), len(next))] { // which may still be to come
		next[p] = min(next[p], end)
	}
	begin, end := tidemill.Cut(s.Stream.Offsets).Rows(), next.Rows()
	if rows := end - begin; rows >= 20 && s.Gate.Every == 0 {
		var out []int64
		for k := range int64(10) {
			out = append(out, begin+(k+1)*rows/10)
		}
		return out
	}
	return []int64{end}
}

// With a label delay, the last closeTenths of the existing rows get cuts that are half a delay apart, but at most closePerTenth in a
// tenth, and at least minCloseRows apart.
const (
	closeTenths   = 5
	closePerTenth = 10
	minCloseRows  = 50
)

// cutsForDelay adds cuts to the result of tenths if the label delay is not much longer than a tenth of the rows. The gate scores a row at the delay
// only if some version is about that much older, and its headline figure is of the last third of the rows.
func (j *newJob) cutsForDelay(ctx context.Context, tenths []int64) ([]int64, error) {
	s := j.doc.Spec
	if len(tenths) <= closeTenths || s.Label.Delay.IsZero() || s.Label.Delay.Forever {
		return tenths, nil
	}
	from, end := tenths[len(tenths)-1-closeTenths], tenths[len(tenths)-1]
	tenth, gap := (end-from)/closeTenths, s.Label.Delay.Rows
	if gap == 0 {
		span, err := j.closeSpan(ctx)
		delay := float64(s.Label.Delay.Time.Milliseconds())
		if span <= delay || err != nil {
			return tenths, err
		}
		gap = int64(float64(end-from) * delay / span)
	}
	gap = max(gap/2, minCloseRows, tenth/closePerTenth)
	if every := s.Train.Snapshot.Rows; every > 0 && every <= 2*gap {
		return tenths, nil
	}
	out, parts := slices.Clone(tenths), (tenth+gap/2)/gap
	for _, at := range tenths[len(tenths)-1-closeTenths : len(tenths)-1] {
		for k := int64(1); k < parts; k++ {
			out = append(out, at+k*tenth/parts)
		}
	}
	slices.Sort(out)
	return out, nil
}

// closeSpan estimates the event time that the last closeTenths of the existing rows span, in milliseconds, from the largest partition.
// It is 0 if these rows have no times.
func (j *newJob) closeSpan(ctx context.Context) (float64, error) {
	const probeRows = 15 // their median is not moved by a few wrong times
	s := j.doc.Spec
	var largest tidemill.Range
	var partition int
	for p, next := range j.info.Next {
		r := tidemill.Range{First: j.info.First[p], Next: next}
		if p < len(s.Stream.Offsets) {
			r.First = max(r.First, s.Stream.Offsets[p])
		}
		if p < len(s.Train.End) {
			r.Next = min(r.Next, s.Train.End[p])
		}
		if r.Next-r.First > largest.Next-largest.First {
			largest, partition = r, p
		}
	}
	clock := feature.NewClock(s, j.info.Schema)
	var medians [2]float64
	for i, to := range []int64{largest.Next - (largest.Next-largest.First)*closeTenths/10, largest.Next} {
		r, err := j.topic.Reader(ctx, partition, max(largest.First, to-probeRows))
		if err != nil {
			return 0, err
		}
		var times []int64
		for err == nil && r.Position() < to {
			var b tidemill.Batch
			if b, err = r.Next(ctx, int(to-r.Position())); err == nil {
				times = append(times, clock.Times(nil, b.Rows)...)
				b.Rows.Release()
			}
		}
		r.Close()
		if times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime }); err != nil || len(times) == 0 {
			return 0, err
		}
		slices.Sort(times)
		medians[i] = float64(times[len(times)/2])
	}
	return medians[1] - medians[0], nil
}

// proofAt returns Assignment.Proof for a topic that ends at next. A fifth of the rows is left to judge the version, or as
// many as the gate wants to see at least; where that is more than half, there are too few to train from and to judge by.
// It is 0 too where a cut that comes by itself leaves as many.
func proofAt(s *tidemill.Spec, next tidemill.Cut) int64 {
	if s.Train.End != nil {
		next = s.Train.End
	}
	begin := tidemill.Cut(s.Stream.Offsets).Rows()
	rows := next.Rows() - begin
	fresh := max(rows/5, leastFresh(s))
	every := s.Train.Snapshot.Rows
	if s.Gate.Mode == tidemill.GateOff || s.Gate.Every > 0 || fresh > rows/2 || every > 0 && every <= rows-fresh {
		return 0
	}
	return begin + rows - fresh
}
