package line

import (
	"context"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	judged "github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

const (
	// A version is compared with its predecessor on the newest compareRows rows, or on more if that is needed to
	// include compareEvents minority labels. The budget of a large model lowers compareRows.
	compareRows   = 500
	compareEvents = 20
	// maxRecent and maxRecentBytes limit the number and the size of the recent rows that are kept to compare versions.
	maxRecent      = 5000
	maxRecentBytes = 32 << 20
)

// recentRows holds the newest rows whose losses were passed to the gate.
type recentRows struct {
	batches     []labelledBatch // the recent batches, oldest first
	rows, bytes int
}

// labelledBatch is a batch of usable rows with their labels.
type labelledBatch struct {
	tidemill.Batch
	labels, weights []float32 // weights is empty if all rows weigh 1
	baseline        []float32 // the baseline's loss on each row
	typical         []float32 // as in gate.Answered
	events          int       // number of rows with a minority label
	// answers has each contender's predictions, for all rows or for the last ones.
	answers map[contender][]float32
	known   versionLosses // the losses of the stored version that scored the rows last
}

// versionLosses holds a version's loss on each row of a batch. The zero value belongs to no version.
type versionLosses struct {
	version int64
	losses  []float32
}

// lossesOf returns a stored version's loss on each row. It computes them unless they are known.
func (s *labelledBatch) lossesOf(version *predict.Scorer, reader *judged.Reader) ([]float32, error) {
	if number := version.Model().Version().Number; number != s.known.version {
		losses, err := reader.Losses(version, s.Rows)
		if err != nil {
			return nil, err
		}
		s.known = versionLosses{number, losses}
	}
	return s.known.losses, nil
}

func (s *labelledBatch) rowWeight(row int) float64 {
	if len(s.weights) == 0 {
		return 1
	}
	return float64(s.weights[row])
}

// add retains a batch.
func (r *recentRows) add(s labelledBatch, regression bool) {
	for i, y := range s.labels {
		if gate.IsEvent(y, float64(s.baseline[i]), regression) {
			s.events++
		}
	}
	if !r.mergeSmallBatch(&s) {
		s.Rows.Retain()
		r.batches, r.bytes = append(r.batches, s), r.bytes+rows.Size(s.Rows)
	}
	r.rows += len(s.labels)
	r.trim(maxRecent)
}

// trim releases the oldest batches while at least keep rows would remain, or while maxRecentBytes is exceeded. trim(0)
// releases all.
func (r *recentRows) trim(keep int) {
	for len(r.batches) > 0 && (keep == 0 || r.rows-len(r.batches[0].labels) >= keep || r.bytes > maxRecentBytes) {
		r.rows -= len(r.batches[0].labels)
		r.bytes -= rows.Size(r.batches[0].Rows)
		r.batches[0].Rows.Release()
		r.batches[0] = labelledBatch{}
		r.batches = r.batches[1:]
	}
}

// compareWithPredecessor fills in the losses of a version and of its predecessor on the newest rows. sampled is true if the rows that
// were scored last may lie far before the version's cut. A version that fails on them is compared again on its own last
// rows, because it may have rightly forgotten the others.
func (p *Driver) compareWithPredecessor(ctx context.Context, version *predict.Scorer, e *gate.Offer, sampled bool) error {
	predecessor := p.models.Scorer(p.line.Newest().Version)
	if predecessor == nil {
		return nil
	}
	if err := p.recent.compareWithPredecessor(p.line, p.rows, version, predecessor, e); err != nil || !sampled || !p.line.Trails(e) {
		return err
	}
	var last recentRows
	defer last.trim(0)
	ranges := make([]tidemill.Range, p.rows.Parts)
	for i, first := range follow.MoveOffsetsBack(p.rows.PadCutToPartitionCount(nil), e.Cut, compareRows) {
		ranges[i] = tidemill.Range{First: first, Next: e.Cut[i]}
	}
	if err := p.readRowRanges(ctx, ranges, func(b tidemill.Batch) error { return p.refillRecentRows(&last, b) }); err != nil || last.rows == 0 {
		return err
	}
	e.Worse, e.Loss, e.Before, e.Baseline = nil, 0, 0, 0
	return last.compareWithPredecessor(p.line, p.rows, version, predecessor, e)
}

// compareWithPredecessor fills in the losses of a version and of its predecessor on the newest of the rows.
func (r *recentRows) compareWithPredecessor(line *gate.Line, reader *judged.Reader, version, predecessor *predict.Scorer, e *gate.Offer) error {
	least := compareRows
	if affordable := int(version.Model().Budget().RowsPerVersion); affordable > 0 {
		least = min(least, affordable)
	}
	var n, events int
	from := len(r.batches)
	for from > 0 && n < maxRecent && (n < least || events < compareEvents) {
		from--
		n += len(r.batches[from].labels)
		events += r.batches[from].events
	}
	weight := 0.0
	for ; from < len(r.batches); from++ {
		b := &r.batches[from]
		was, err := b.lossesOf(predecessor, reader)
		if err != nil {
			return err
		}
		now, err := b.lossesOf(version, reader) // last, because this version is the predecessor of the next one
		if err != nil {
			return err
		}
		for i := range now {
			w := b.rowWeight(i)
			if !(w > 0) {
				continue
			}
			e.Worse = append(e.Worse, line.Unit(w)*gate.RelativeLoss(b.typical, i)*(float64(now[i])-float64(was[i])))
			weight += w
			e.Loss += w / weight * (float64(now[i]) - e.Loss)
			e.Before += w / weight * (float64(was[i]) - e.Before)
			e.Baseline += w / weight * (float64(b.baseline[i]) - e.Baseline)
		}
	}
	return nil
}
