package control

import (
	"context"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// This file chooses the cuts at which a job creates extra versions for the gate to evaluate, in addition to
// the cuts that its spec requests.
//
// # Snapshots leave rows for evaluation
//
// A node can train a whole file before its first timed snapshot, which would leave no rows for evaluation. The trainer therefore plans
// extra cuts in the rows that exist at submit, which do not change what is trained.
//
// A long backlog of 100,000 rows or more leaves out the early cuts (long_backlog.go), whose versions can cost more than all training. With
// frequent positives it cuts at 86, 88 and 90 % and at the end. Submit first counts the labels in the last tenths. If evidence is scarce,
// the cuts move up to a tenth apart, and earlier ones are added until there is enough for three tests. A job with a label delay keeps its
// cuts from one delay before 70 %.
//
// With not_worse and harm, the trainer makes one cut that leaves the last fifth of the rows for the test, or gate.min_examples rows if that
// is more. If the test would take over half of the rows, a job with --until-end cuts after each tenth instead.
//
// Rejected:
//   - All tests in the last rows of a long backlog. One bad stretch there, such as labels that are not complete yet, would decide alone.
//   - Snapshots by row count as the default. No count suits both a thousand rows and a billion.
//   - A holdout that is never trained. Every row should be learned, and training a row later does not spoil it as a test of an earlier
//     version.

// minTestRows returns the number of rows that must follow a cut for the gate to judge its version. It adds a margin to
// gate.min_examples, because cuts fall on batch ends and the gate checks only about every 50 rows.
func minTestRows(s *tidemill.Spec) int64 {
	return s.Gate.MinExamples + s.Gate.MinExamples/20 + int64(s.Train.BatchRows())
}

// snapshotIntervalForShortJob returns a tenth of the given row count as the snapshot interval, if the job is too short to prove any single
// version on later rows. The gate then judges all of the job's versions together. For any other job it returns 0.
func snapshotIntervalForShortJob(s *tidemill.Spec, rows int64) int64 {
	if s.Gate.Lined() || rows >= 2*minTestRows(s) || rows < 10 || s.Gate.Mode == tidemill.GateOff || s.Gate.Every > 0 {
		return 0
	}
	return (rows + 9) / 10
}

// planGateCuts fills in the positions of the job's record at which versions are made for the gate. labelled is the result of
// specFromFirstLabels.
func (j *placedJob) planGateCuts(ctx context.Context, labelled *tidemill.Spec) error {
	s, a := j.doc.Spec, &j.a
	a.FewVersions = j.fewVersions && canMakeFewVersions(s, j.info.Next)
	if !s.Gate.Lined() {
		return nil
	}
	tenths := gateCutsAtBacklogTenths(labelled, j.info.Next)
	a.Proof = tenths[max(0, len(tenths)-3)]
	delay, err := j.labelDelayInRows(ctx, tenths)
	if err != nil {
		return err
	}
	a.Proofs = addCutsForLabelDelay(s, tenths, delay)
	skipped, longest, err := j.skippedTenths(ctx, labelled, tenths)
	scarce := isLongBacklog(labelled, tenths) && skipped < len(tenths)-1-fullTests // the last third has too little evidence
	if a.FewVersions && len(tenths) > 1 && !scarce {
		a.Proofs, a.ProofRows = fewGateCuts(s, a.Proofs, delay)
		a.Proof = a.Proofs[0]
		return err
	}
	for skipped > 0 && tenths[skipped] > tenths[len(tenths)-1-fullTests]-delay { // the tested rows need a version that is one delay older
		skipped--
	}
	if skipped > 0 {
		a.Proofs = a.Proofs[slices.Index(a.Proofs, tenths[skipped]):]
		a.ProofRows = jobrecord.DefaultProofRows * int64(len(tenths)-1) / int64(len(tenths)-1-skipped)
	}
	if len(a.Proofs) == fullTests+1 && s.Label.Delay.IsZero() {
		a.Proofs = cutsCloseTogether(tenths, longest)
		a.Proof = a.Proofs[0]
	}
	return err
}

// gateCutsAtBacklogTenths returns the positions at which a job takes extra snapshots for the gate (Assignment.Proofs): after one tenth
// of the existing rows, after two tenths, and so on. The argument next holds the topic's end offsets. If gate.every is
// set or there are too few rows, the end is the only position.
func gateCutsAtBacklogTenths(s *tidemill.Spec, next tidemill.Cut) []int64 {
	next = next.Clone()
	for p, end := range s.Train.End[:min(len(s.Train.End), len(next))] { // the job's end may lie beyond the existing rows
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

// A job with a label delay takes extra snapshots, half a delay apart, in the last closeTenths tenths of the existing
// rows. It takes at most closePerTenth of them per tenth, at least minCloseRows rows apart.
const (
	closeTenths   = 5
	closePerTenth = 10
	minCloseRows  = 50
)

// labelDelayInRows estimates the number of rows that the label delay spans, in the last closeTenths of the given tenths.
// It returns 0 if the job has no finite delay, or the rows are too few or have no times.
func (j *placedJob) labelDelayInRows(ctx context.Context, tenths []int64) (int64, error) {
	delay := j.doc.Spec.Label.Delay
	if len(tenths) <= closeTenths || delay.IsZero() || delay.Forever {
		return 0, nil
	}
	if delay.Rows > 0 {
		return delay.Rows, nil
	}
	span, err := j.timeSpanOfBacklogTail(ctx)
	if span <= 0 || err != nil {
		return 0, err
	}
	rows := float64(tenths[len(tenths)-1] - tenths[len(tenths)-1-closeTenths])
	return max(1, int64(rows*min(2, float64(delay.Time.Milliseconds())/span))), nil // no delay spans more than all rows
}

// addCutsForLabelDelay adds snapshot positions between the given ones, which are a tenth of the rows apart, unless the label
// delay is much longer than such a tenth. To measure the loss at the label delay, the gate needs a version that is
// about one delay older than each row. Only the later rows get more positions, because the reported loss covers the
// last third of the rows. The argument delay is the result of labelDelayInRows.
func addCutsForLabelDelay(s *tidemill.Spec, tenths []int64, delay int64) []int64 {
	if delay == 0 {
		return tenths
	}
	tenth := (tenths[len(tenths)-1] - tenths[len(tenths)-1-closeTenths]) / closeTenths
	gap := max(delay/2, minCloseRows, tenth/closePerTenth)
	if every := s.Train.Snapshot.Rows; every > 0 && every <= 2*gap {
		return tenths
	}
	return divideLastIntervals(tenths, closeTenths, (tenth+gap/2)/gap)
}

// divideLastIntervals adds positions that divide each of the last n intervals between evenly spaced cuts into equal parts.
func divideLastIntervals(cuts []int64, n int, parts int64) []int64 {
	last := cuts[len(cuts)-1-n:]
	length := (last[n] - last[0]) / int64(n)
	out := slices.Clone(cuts)
	for _, at := range last[:n] {
		for k := int64(1); k < parts; k++ {
			out = append(out, at+k*length/parts)
		}
	}
	slices.Sort(out)
	return out
}

// timeSpanOfBacklogTail estimates the event time, in milliseconds, that the last closeTenths tenths of the existing rows span. It
// samples the largest partition, and returns 0 if these rows have no times.
func (j *placedJob) timeSpanOfBacklogTail(ctx context.Context) (float64, error) {
	const probeRows = 15 // enough rows that a few wrong times do not move their median
	s := j.doc.Spec
	var largest tidemill.Range
	var partition int
	for p, r := range j.backlogRanges(s) {
		if r.Next-r.First > largest.Next-largest.First {
			largest, partition = r, p
		}
	}
	clock := feature.NewEventTimeReader(s, j.info.Schema)
	var medians [2]float64
	for i, to := range []int64{largest.Next - (largest.Next-largest.First)*closeTenths/10, largest.Next} {
		from := max(largest.First, to-probeRows)
		var times []int64
		for b, err := range source.ScanFirstRows(ctx, j.topic, partition, tidemill.Range{First: from, Next: largest.Next}, to-from, probeRows) {
			if err != nil {
				return 0, err
			}
			times = append(times, clock.Times(nil, b.Rows)...)
		}
		times = slices.DeleteFunc(times, func(t int64) bool { return t == feature.NoTime })
		if len(times) == 0 {
			return 0, nil
		}
		slices.Sort(times)
		medians[i] = float64(times[len(times)/2])
	}
	return medians[1] - medians[0], nil
}

// evaluationCutPosition returns the position of an extra snapshot (Assignment.Proof) whose version is evaluated on the remaining rows
// of the topic. The argument next holds the topic's end offsets. A fifth of the rows is held out, or the gate's minimum
// if that is more. evaluationCutPosition returns 0 if that would be more than half of the rows, or if a regular snapshot already
// leaves as many.
func evaluationCutPosition(s *tidemill.Spec, next tidemill.Cut) int64 {
	if s.Train.End != nil {
		next = s.Train.End
	}
	begin := tidemill.Cut(s.Stream.Offsets).Rows()
	rows := next.Rows() - begin
	fresh := max(rows/5, minTestRows(s))
	every := s.Train.Snapshot.Rows
	if s.Gate.Mode == tidemill.GateOff || s.Gate.Every > 0 || fresh > rows/2 || every > 0 && every <= rows-fresh {
		return 0
	}
	return begin + rows - fresh
}
