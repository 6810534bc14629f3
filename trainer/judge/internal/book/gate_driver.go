package book

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/ram"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/models"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// MinBuffered is the lowest limit on the number of buffered rows, over all partitions. The limit is twice
// gate.max_examples if that is more.
const MinBuffered = 1 << 16

// Config holds the dependencies of a Driver.
type Config struct {
	Gate    gate.Config
	Rows    *rows.Reader
	Models  *models.Cache
	Records *record.DecisionLog
	Logger  *slog.Logger
	Free    func() (int64, bool) // returns the free memory in bytes, as ram.AvailableBytes does
}

// Driver feeds a gate.Book. It belongs to one goroutine.
type Driver struct {
	cfg  Config
	rows *rows.Reader
	book *gate.Book

	wants      []gate.Want // cached result of Book.Wants, whose cost grows with the number of partitions
	wantsKnown bool

	buffer    [][]*bufferedBatch // batches that may still be scored, indexed by partition
	buffered  int                // the number of rows in buffer, before sampling
	withdrawn []gate.Outcome     // withdrawals for which no former champion has been tried yet

	taskMeter   rows.TaskMeter
	outputMeter rows.OutputMeter
	metrics     *tidemill.TaskMetrics // their last result
}

// bufferedBatch is a batch that several versions may be scored on, at different times.
type bufferedBatch struct {
	tidemill.Batch
	read     int  // the number of rows that the reader returned
	selected bool // selectRows has reduced the batch
}

// New returns the policy for a gate.
func New(cfg Config) (*Driver, error) {
	b, err := gate.NewBook(cfg.Gate)
	return &Driver{cfg: cfg, rows: cfg.Rows, book: b, buffer: make([][]*bufferedBatch, cfg.Rows.Parts)}, err
}

// Rule returns the gate.
func (p *Driver) Rule() gate.Rule { return p.book }

// Step passes an event to the gate and stores the outcomes.
func (p *Driver) Step(ctx context.Context, e gate.Event) ([]gate.Outcome, error) {
	if _, ok := e.(gate.Release); ok {
		model := p.cfg.Gate.Model
		return nil, tidemill.Invalid("promote needs a version number, because model %s tests each version separately (gate.prove)", "name one of `tidemill versions "+model+"`", model)
	}
	outs, refused := p.book.Step(e)
	p.wantsKnown = false
	if err := p.cfg.Records.Store(ctx, p.book, outs, p.rows.Baseline); err != nil {
		return outs, err
	}
	for _, o := range outs {
		if o.Champion != nil && o.Champion.Kind == gate.KindWithdraw {
			p.withdrawn = append(p.withdrawn, o)
		}
	}
	p.cfg.Models.Retain(p.book)
	return outs, refused
}

// Offer makes a version a candidate. isNew is false if it was in the store when judging began.
func (p *Driver) Offer(ctx context.Context, v *snapshot.VersionFiles, isNew bool) error {
	if isNew && len(p.scoringWantedByGate()) == 0 { // the reader was idle, so the baseline has not seen the recent rows
		if err := p.rows.ResetBaseline(ctx, v); err != nil {
			return err
		}
	}
	checks, err := p.cfg.Models.CheckAndAddVersion(v)
	if err != nil {
		return err
	}
	n := v.Version.Number
	cut, err := p.rows.VersionCutCappedAtEnd(ctx, v)
	if err == nil && !v.Version.Outside() {
		if err := p.rows.AdvanceCurrentEventTime(ctx, &v.Version, cut); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Warn("the times of a version's last rows cannot be read", "err", err)
		}
	}
	if err == nil {
		_, err = p.Step(ctx, gate.Offer{Version: n, Cut: cut.Max(p.rows.First), Mechanics: checks, Places: p.maxVersionsUnderTest(p.cfg.Models.Scorer(n))})
	}
	return err
}

// maxVersionsUnderTest returns how many versions fit into memory for testing, if all are as large as the newest. If that version is
// not loaded it returns 0, which keeps the previous number.
func (p *Driver) maxVersionsUnderTest(newest *predict.Scorer) int {
	if newest == nil {
		return 0
	}
	tested, need := 0, 2*newest.Model().Bytes() // a version is in memory twice: as files and as lookup tables
	for _, s := range p.book.Standings() {
		if !s.Waiting {
			tested++
		}
	}
	free, enough := ram.HasEnoughFree(need*int64(gate.MaxUnderTest-tested), p.cfg.Free)
	if enough {
		return gate.MaxUnderTest
	}
	n := max(1, tested+int(free/need)) // this gives the newest version a slot, and leaves enough memory to read the next version
	p.cfg.Logger.Warn("free memory is low for versions of this size: fewer are tested at a time, and newer versions replace waiting ones",
		"needs_mib", need>>20, "free_mib", free>>20, "at_a_time", n)
	return n
}

// Rows takes ownership of a batch from the reader and buffers it.
func (p *Driver) Rows(_ context.Context, b tidemill.Batch) error {
	if p.rows.PartitionAtEnd(b.Partition) { // discard rows after End, so that they do not fill the buffer while other partitions are read
		b.Rows.Release()
		return nil
	}
	b, err := p.rows.Take(b)
	if err != nil {
		return err
	}
	p.buffer[b.Partition] = append(p.buffer[b.Partition], &bufferedBatch{Batch: b, read: int(b.Rows.NumRows())})
	p.buffered += int(b.Rows.NumRows())
	return nil
}

// Refresh does nothing, because a gate.Book has no rival jobs or labelled versions to track.
func (p *Driver) Refresh(context.Context, bool) error { return nil }

// Contenders returns nil.
func (p *Driver) Contenders() []wire.Contender { return nil }

// Advance scores the buffered rows, and seeks replacements for withdrawn champions. It never stores a version.
func (p *Driver) Advance(ctx context.Context) (stored bool, err error) {
	for {
		if err := p.scoreBufferedRows(ctx); err != nil || len(p.withdrawn) == 0 {
			return false, err
		}
		o := p.withdrawn[0]
		p.withdrawn = p.withdrawn[1:]
		if err := p.findFallbackChampion(ctx, *o.Champion, o.Over); err != nil {
			return false, err
		}
	}
}

// Demand returns the rows that the gate needs. While the job makes versions, the champion is monitored on all rows.
// After that, the last candidates are tested on the existing rows. moreRows is true if many rows have arrived since the
// model was last judged.
func (p *Driver) Demand(moreRows bool) rows.RowsNeededByGate {
	r, from := p.rows, p.oldestNeededCut()
	return rows.RowsNeededByGate{
		Wanted: r.IsTopicUsable() && len(p.scoringWantedByGate()) > 0 && (r.End == nil || moreRows || len(p.book.Standings()) > 0),
		From:   from, Retain: from,
		Full: r.End == nil && p.buffered >= int(max(MinBuffered, 2*r.Spec.Gate.MaxExamples)),
	}
}

// Close releases the buffered rows.
func (p *Driver) Close() {
	for _, b := range slices.Concat(p.buffer...) {
		b.Rows.Release()
	}
	p.buffer = nil
}

func (p *Driver) scoringWantedByGate() []gate.Want {
	if !p.wantsKnown {
		p.wants, p.wantsKnown = p.book.Wants(), true
	}
	return p.wants
}

// oldestNeededCut returns the cut below which no row is needed any more.
func (p *Driver) oldestNeededCut() tidemill.Cut {
	out := p.rows.Floor.Clone() // future versions will need the rows after this cut
	if p.rows.End != nil {
		out = p.rows.End.Clone()
	}
	lower := func(cut tidemill.Cut) {
		for i := range min(len(out), len(cut)) {
			out[i] = min(out[i], cut[i])
		}
	}
	for _, w := range p.scoringWantedByGate() {
		lower(w.From)
	}
	if w, ok := p.book.Waiting(); ok { // the waiting candidate will need all rows after its cut once it has a test slot
		lower(w.Cut)
	}
	return out.Max(p.rows.First)
}

// releaseUnneededRows releases the buffered rows that are no longer needed.
func (p *Driver) releaseUnneededRows() {
	for i, from := range p.oldestNeededCut()[:len(p.buffer)] {
		for len(p.buffer[i]) > 0 && p.buffer[i][0].Range.Next <= from {
			p.buffered -= p.buffer[i][0].read
			p.buffer[i][0].Rows.Release()
			p.buffer[i] = p.buffer[i][1:]
		}
	}
}

// scoreBufferedRows scores buffered rows until the gate wants none of them.
func (p *Driver) scoreBufferedRows(ctx context.Context) error {
	for again := true; again && ctx.Err() == nil; p.releaseUnneededRows() {
		again = false
		for _, batches := range p.buffer {
			for _, b := range batches {
				wants, first := p.scoringWantedByGate(), b.Range.Next
				for _, w := range wants {
					first = min(first, max(w.From[b.Partition], b.Range.First))
				}
				if first == b.Range.Next {
					continue
				}
				wanted := tidemill.Range{First: first, Next: b.Range.Next}
				if !b.selected {
					p.selectRows(b, wanted)
				}
				if err := p.scoreBatch(ctx, b.Slice(wanted), wants); err != nil {
					return err
				}
				if now := p.scoringWantedByGate(); len(now) > 0 && slices.EqualFunc(wants, now, sameScoringRequest) {
					return fmt.Errorf("partition %d before offset %d: %w", b.Partition, first, rows.ErrReleased)
				}
				again = true
			}
		}
	}
	return nil
}

func sameScoringRequest(a, b gate.Want) bool {
	return a.Version == b.Version && slices.Equal(a.From, b.From)
}

// selectRows reduces b to the usable rows of its sample, and monitors the wanted range for drift. The selection depends on the
// time, so it is made only once: the gate waits until every version has been scored on each row that it has seen.
func (p *Driver) selectRows(b *bufferedBatch, wanted tidemill.Range) {
	sample := p.rows.SampleBlocks(b.Batch, p.rows.SampleRate(b.Batch, false))
	b.Rows.Release()
	monitored := sample.Slice(wanted)
	defer monitored.Rows.Release()
	p.rows.MonitorInputDrift(monitored)
	b.Batch, b.selected = p.rows.KeepUsableRows(sample), true
}

// scoreBatch scores a batch with every version for which the gate wants it, and releases the batch.
func (p *Driver) scoreBatch(ctx context.Context, b tidemill.Batch, wants []gate.Want) error {
	defer b.Rows.Release()
	e := gate.Rows{Partition: b.Partition, Range: b.Range, Offsets: make([]int64, b.Rows.NumRows()), Losses: map[int64][]float32{}}
	for i := range e.Offsets {
		e.Offsets[i] = b.Offset(i)
	}
	newest := int64(0)
	for _, w := range wants {
		s := p.cfg.Models.Scorer(w.Version)
		if s == nil || w.From[b.Partition] >= b.Range.Next || len(e.Offsets) == 0 {
			continue
		}
		losses, err := p.rows.Losses(s, b.Rows)
		if err == nil && e.Prior == nil {
			err = p.fillLabelsAndBaseline(s, b, &e)
		}
		if err != nil {
			return err
		}
		e.Losses[w.Version], newest = losses, max(newest, w.Version)
	}
	p.rows.MonitorLabelDrift(b, e.Losses[newest])
	if err := p.measureTask(b, wants); err != nil {
		return err
	}
	_, err := p.Step(ctx, e)
	return err
}

// measureTask adds a batch to the task's own metrics. They measure the champion, or while there is none the oldest candidate.
func (p *Driver) measureTask(b tidemill.Batch, wants []gate.Want) error {
	if len(wants) == 0 {
		return nil
	}
	version := p.book.Champion().Version
	if version == 0 {
		version = slices.MinFunc(wants, func(a, b gate.Want) int { return cmp.Compare(a.Version, b.Version) }).Version
	}
	at := slices.IndexFunc(wants, func(w gate.Want) bool { return w.Version == version })
	s := p.cfg.Models.Scorer(version)
	if at < 0 || s == nil || wants[at].From[b.Partition] >= b.Range.Next {
		return nil
	}
	unseen := b.Slice(tidemill.Range{First: max(b.Range.First, wants[at].From[b.Partition]), Next: b.Range.Next})
	defer unseen.Rows.Release()
	if err := p.taskMeter.Add(&p.rows.Spec, s, unseen, 1); err != nil {
		return err
	}
	var err error
	p.metrics, err = p.outputMeter.Add(p.rows, s, unseen, p.taskMeter.Update(p.metrics))
	p.book.SetTaskMetrics(p.metrics)
	return err
}

// fillLabelsAndBaseline fills in the labels, the weights and the baseline's losses of a batch.
func (p *Driver) fillLabelsAndBaseline(s *predict.Scorer, b tidemill.Batch, e *gate.Rows) error {
	labels, weights, err := p.rows.LabelsAndWeights(s, b.Rows)
	if err != nil {
		return err
	}
	if len(weights) > 0 {
		e.Weights = weights
	}
	if p.rows.Spec.Label.Type == tidemill.Regression {
		e.Labels = labels
	}
	e.Prior, _, err = p.rows.BaselineLosses(s, b, labels, weights)
	return err
}

// Awaited returns nil, because a Book has no contenders.
func (*Driver) Awaited() []jobs.Notice { return nil }
