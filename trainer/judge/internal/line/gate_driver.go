package line

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/quality/skew"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/models"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
	"github.com/tidemill/tidemill/trainer/judge/internal/relay"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// Config holds the dependencies of a Driver.
type Config struct {
	Gate    gate.Config
	Lineage string // identifies the training run whose versions the gate evaluates together
	Running string // the name of the job that trains the model now; "" if none does
	Rows    *rows.Reader
	Models  *models.Cache
	Records *record.DecisionLog
	Relay   *relay.Relay
	Logger  *slog.Logger
	// Proofs is the number of versions that the job plans in its initial backlog. Each is tested on up to ProofRows rows.
	Proofs    int
	ProofRows int64
	// Backlog returns the sum of the offsets at which a job's topic ended when the job was submitted.
	Backlog func(ctx context.Context, job string) (int64, error)
	// Rivals returns the lineage of each rival job, by its name.
	Rivals func() map[string]string
	// Requests returns the counts of the model's requests, or nil if it has none. Presence reads those of its topic.
	Requests func(context.Context) *skew.RequestColumnStats
	Presence func(context.Context) (*skew.ColumnPresence, error)
}

// Driver feeds a gate.Line. It belongs to one goroutine.
type Driver struct {
	cfg    Config
	rows   *rows.Reader
	models *models.Cache
	line   *gate.Line

	heads       []versionScoringTurn // the versions that score the rows which the gate has not counted yet, oldest first
	joining     int64                // the version that is being offered; 0 outside Offer
	resumed     bool                 // whether the gate continued from a stored state
	shadowed    bool                 // whether, at its last update, the relay was told to apply live updates to a version that does not serve
	wantedUntil time.Time            // the judge requests deltas until this time
	onTrial     int64                // number of new rows that were scored since the newest version last served
	recent      recentRows
	hold        rowsAwaitingNextVersion
	delayed     labelDelayScoring
	series      seriesErrors
	ageing      ageingTest
	taskMeter   rows.TaskMeter
	outputMeter rows.OutputMeter

	rivals  []*rival                         // the model's rivals, sorted by name
	windows map[string]*rows.OtherJobWindows // window state of the rivals, by the hash of their spec
	quality contenderMetrics
	offsets contestOffsets
	// The offsets for the job's newest versions, the anchor, and the versions at the label delay.
	newestOffsets, keptOffsets, delayedOffsets lineOffsets

	requests requestColumnPresence
}

// versionScoringTurn is a version that was once the job's newest. It scores the rows from the offsets in its field from up to the
// offsets at which the next head starts.
type versionScoringTurn struct {
	version int64
	from    tidemill.Cut
	cut     tidemill.Cut // the version was trained on the rows before this cut
}

// maxHeads bounds the number of versions that are kept to score rows while the judge is behind. At the limit the second
// oldest is dropped, and the oldest scores its rows too.
const maxHeads = 8

// Rule returns the gate.
func (p *Driver) Rule() gate.Rule { return p.line }

// Step passes an event to the gate and stores the outcomes.
func (p *Driver) Step(ctx context.Context, e gate.Event) ([]gate.Outcome, error) {
	p.reportMissingRequestColumns(ctx)
	if order, ok := e.(gate.ByHand); ok {
		order.Unseen = p.scoreChosenVersion(ctx, order.Version, order.Cut)
		e = order
	}
	outs, refused := p.line.Step(e)
	switch e.(type) {
	case gate.ByHand, gate.Fallback:
		p.tellGateIfAnchorIsForeign()
	}
	p.addAgeingEvidence(outs)
	if len(outs) > 0 && p.shadowScoredVersion() != 0 { // update the relay before the replicas stop following, so that the deltas continue without a gap
		p.tellRelayNeededDeltas()
	}
	if err := p.cfg.Records.Store(ctx, p.line, outs, p.rows.Baseline); err != nil {
		return outs, err
	}
	if len(outs) > 0 {
		p.tellRelayNeededDeltas()
	}
	p.freeModels()
	return outs, refused
}

// tellGateIfAnchorIsForeign tells the gate whether its anchor comes from another source than the model's current job.
func (p *Driver) tellGateIfAnchorIsForeign() {
	if s := p.models.Scorer(p.line.Anchor().Version); s != nil {
		v := s.Model().Version()
		p.line.SetAnchorOutside(v.Outside() || v.Lineage != p.cfg.Lineage || rows.IsPretrained(&v, s.Model().Spec()))
	}
}

// shadowScoredVersion returns the newest version if its live updates have to be scored although it does not serve, and otherwise 0.
func (p *Driver) shadowScoredVersion() int64 {
	if !p.line.Frozen() || !p.line.Caught() || p.line.ByHand() || p.rows.End != nil {
		return 0
	}
	return p.line.Newest().Version
}

// wantLinger is how long the judge keeps requesting deltas after the newest version has begun to serve. It gives the
// replicas time to subscribe.
const wantLinger = 5 * time.Second

// tellRelayNeededDeltas informs the relay of the deltas that the judge needs.
func (p *Driver) tellRelayNeededDeltas() {
	j := relay.LocalJudge{Counted: p.line.Counted(), Shadow: p.shadowScoredVersion()}
	if j.Shadow != 0 || p.shadowed {
		p.wantedUntil = time.Now().Add(wantLinger)
	}
	p.shadowed, j.Wanted = j.Shadow != 0, time.Now().Before(p.wantedUntil)
	p.cfg.Relay.SetLocalJudge(j)
}

// stepGateIgnoringOutcomes is like Step, but does not return the outcomes.
func (p *Driver) stepGateIgnoringOutcomes(ctx context.Context, e gate.Event) error {
	_, err := p.Step(ctx, e)
	return err
}

// freeModels frees the versions that will not be scored again.
func (p *Driver) freeModels() {
	if p.line.Caught() {
		p.delayed.tenth = gate.Serving{}
	}
	needed := slices.Concat(p.line.Answering(), p.delayed.versionsToKeepLoaded(), []int64{p.joining})
	if !p.line.Caught() {
		needed = append(needed, p.ageing.early.Version)
	}
	for _, h := range p.heads {
		needed = append(needed, h.version)
	}
	for _, f := range p.quality.followed {
		needed = append(needed, f.version)
	}
	p.models.Retain(p.line, needed...)
}

// Offer checks a version and passes it to the gate. isNew is false if it was in the store when judging began.
func (p *Driver) Offer(ctx context.Context, files *snapshot.VersionFiles, isNew bool) error {
	v := &files.Version
	if isNew && v.Job == p.rows.Job && v.Lineage != p.cfg.Lineage && !v.Imported() {
		return models.ErrOtherJob
	}
	p.joining = v.Number
	defer func() { p.joining = 0 }()
	e, err := p.loadCandidateForGate(ctx, files)
	if err != nil {
		return err
	}
	before, skipped := p.line.Newest(), false
	if s := p.models.Scorer(v.Number); s != nil && p.models.Scorer(before.Version) != nil && before.Version < v.Number && !e.Elsewhere {
		if !p.line.Caught() {
			err = p.scoreInitialBacklog(ctx, before, &e)
		} else {
			skipped, err = p.scoreRowsBeforeCandidate(ctx, &e)
		}
		if err != nil {
			return err
		}
		if err := p.compareWithPredecessor(ctx, s, &e, skipped || !p.line.Caught()); err != nil {
			return err
		}
	}
	switch existing := !p.line.Caught() && !e.Elsewhere; {
	case existing && !e.Last:
		err = p.rows.ResetBaselineFromVersion(ctx, files)
	case existing || !p.rows.IsFollowingTopic() && v.CopyOf == 0 || skipped: // in these cases the baseline has not seen all rows so far
		err = p.rows.ResetBaseline(ctx, files)
	}
	if err != nil {
		return err
	}
	if e.Last && !v.Outside() && !e.Elsewhere {
		if err := p.keepOnlyTransientError(ctx, p.rows.AdvanceCurrentEventTime(ctx, v, e.Cut), "the times of a version's last rows cannot be read"); err != nil {
			return err
		}
	}
	e.Present = p.rows.Present
	p.reportSeriesErrors()
	if err := p.stepGateIgnoringOutcomes(ctx, e); err != nil || e.Elsewhere {
		return err
	}
	p.rows.StartBudget(p.budget().RowsPerVersion)
	p.delayed.newest, p.delayed.time = e.Version, e.Time
	// in a backlog, the new version scores all rows after its training data, although they arrived before it was ready
	p.hold.since = (time.Time{})
	if p.hold.batch != nil || p.hold.backlogEnd > 0 {
		e.Ready = e.Cut
	}
	if e.Cut.Rows() >= p.hold.backlogEnd {
		p.hold.backlogEnd = 0
	}
	p.scoreWithNewestVersionFrom(e.Ready)
	return nil
}

// trialRows is the number of rows that are all scored, whatever the budget, while the job's versions wait to serve.
const trialRows = 10_000

// newestServes reports whether the job's newest version answers requests, and not the baseline or the anchor.
func (p *Driver) newestServes() bool { return p.line.Champion().Version != 0 && !p.line.Frozen() }

// budget returns the scoring budget of the job's newest version. It includes the rows that the gate needs to let it serve.
func (p *Driver) budget() model.Budget {
	s := p.models.Scorer(p.line.Newest().Version)
	if s == nil {
		return model.Budget{}
	}
	b := s.Model().Budget()
	if b.RowsPerVersion > 0 && !p.newestServes() {
		b.RowsPerVersion = max(b.RowsPerVersion, trialRows-p.onTrial, p.line.RowsUntilFirstDecision())
	}
	return b
}

// loadCandidateForGate loads and checks a version, and describes it for the gate.
func (p *Driver) loadCandidateForGate(ctx context.Context, files *snapshot.VersionFiles) (e gate.Offer, err error) {
	v := &files.Version
	e.Version = v.Number
	if e.Mechanics, err = p.models.CheckAndAddVersion(files); err != nil {
		return e, err
	}
	if e.Cut, err = p.rows.VersionCutCappedAtEnd(ctx, files); err != nil {
		return e, err
	}
	backlog, err := p.cfg.Backlog(ctx, v.Job)
	if err != nil {
		return e, err
	}
	if p.rows.Spec.Train.End == nil { // rows that arrived before the first version belong to the backlog too
		began := p.line.Began()
		if began == nil {
			began = p.rows.PadCutToPartitionCount(v.Ready)
		}
		backlog = max(backlog, began.Rows())
	}
	e.Ready, e.Last = p.rows.PadCutToPartitionCount(v.Ready).Max(e.Cut), e.Cut.Rows() >= backlog
	switch {
	case v.CopyOf != 0:
		e.Elsewhere, e.Rival = true, v.Job
	case v.Imported():
		p.quality.addImport(v.Number)
		newest := p.line.Newest().Version
		e.Elsewhere = newest != 0 && newest != v.Number // an import that is the model's first version starts the line, and is not a challenger
	case p.cfg.Running != "":
		e.Elsewhere = v.Job != p.cfg.Running
	}
	if e.Last && !e.Elsewhere {
		e.Corrected = p.correctedColumnOfAnchor(v)
	}
	e.Examples, e.Pretrained = v.Examples, rows.IsPretrained(v, &files.Spec)
	if p.cfg.Gate.Delay.Time > 0 && !e.Elsewhere {
		e.Time, err = p.newestTrainedEventTime(ctx, v, e.Cut)
	}
	return e, err
}

// scoreWithNewestVersionFrom makes the job's newest version score the rows from the given offsets on, unless it is already the last entry
// of p.heads.
func (p *Driver) scoreWithNewestVersionFrom(from tidemill.Cut) {
	newest := p.line.Newest().Version
	if newest == 0 || len(p.heads) > 0 && p.heads[len(p.heads)-1].version == newest {
		return
	}
	p.dropFinishedScoringTurns()
	if len(p.heads) == maxHeads {
		p.heads = slices.Delete(p.heads, 1, 2)
	}
	p.heads = append(p.heads, versionScoringTurn{newest, from, p.cutOfLoadedVersion(newest)})
	p.freeModels()
}

// cutOfLoadedVersion returns the cut of a loaded version, or nil.
func (p *Driver) cutOfLoadedVersion(version int64) tidemill.Cut {
	s := p.models.Scorer(version)
	if s == nil {
		return nil
	}
	v := s.Model().Version()
	return p.rows.PaddedVersionCut(&v, s.Model().Spec())
}

// dropFinishedScoringTurns removes the oldest versions from p.heads once the gate has counted all rows that they had to score.
func (p *Driver) dropFinishedScoringTurns() {
	for len(p.heads) > 1 && rows.CutCovers(p.line.Counted(), p.heads[1].from) {
		p.heads = p.heads[1:]
		p.freeModels()
	}
}

// Refresh updates the list of rival jobs. If thorough is true, it also updates the imported and labelled versions whose
// quality is measured.
func (p *Driver) Refresh(ctx context.Context, thorough bool) error {
	if !p.rows.IsTopicUsable() {
		return nil
	}
	if err := p.refreshRivals(ctx); err != nil || !thorough {
		return err
	}
	return p.refreshFollowedVersions(ctx)
}

// Advance does the work that needs no new row. If it has stored a rival's version in this model, it returns true at once. The caller
// then offers that version and calls Advance again.
func (p *Driver) Advance(ctx context.Context) (stored bool, err error) {
	if err := p.scoreWaitingBatch(ctx); err != nil {
		return false, err
	}
	p.reportMissingRequestColumns(ctx)
	if stored, err := p.loadDueRivalVersions(ctx); stored || err != nil {
		return stored, err
	}
	p.tellRelayNeededDeltas()
	p.refreshContenderQuality()
	return false, nil
}

// Demand returns the rows that the gate needs. It needs all rows while versions are made or contenders exist. After
// that it needs the existing rows if the newest version is undecided. moreRows is true if many rows have arrived since
// the model was last judged.
func (p *Driver) Demand(moreRows bool) rows.RowsNeededByGate {
	r, counted := p.rows, p.line.Counted()
	d := rows.RowsNeededByGate{Retain: r.Floor.Clone(), Full: p.hold.batch != nil, Soon: p.hold.batch != nil || p.quality.stale || p.line.Lacks()}
	if p.hasContenders() {
		d.Watched = p.line.Newest().Version
	}
	if counted == nil {
		return d
	}
	d.Retain = r.PadCutToPartitionCount(counted)
	// the rows after the newest version's cut are scored when the next version arrives
	if newest := p.line.Newest(); !p.line.Caught() && newest.Cut != nil {
		for i := range d.Retain {
			d.Retain[i] = min(d.Retain[i], rows.PartitionOffsetInCut(newest.Cut, i))
		}
	}
	d.Retain, d.From = d.Retain.Max(r.First), r.PadCutToPartitionCount(counted)
	d.Lenient = true
	if p.resumed { // read the recent rows again, so that the next version can be compared with its predecessor on them
		for i := range d.From {
			d.From[i] = max(0, d.From[i]-int64(maxRecent/r.Parts))
		}
	}
	wanted := !p.cfg.Gate.FewVersions // such a job trains no rows beyond its backlog
	if r.End != nil {
		wanted = (moreRows || len(p.line.Standings()) > 0) && !rows.CutCovers(counted, r.End)
	}
	d.Wanted = r.IsTopicUsable() && len(p.heads) > 0 && (wanted || p.hasContenders())
	return d
}

// Close releases the rows and the rivals' models.
func (p *Driver) Close() {
	p.cfg.Relay.SetLocalJudge(relay.LocalJudge{})
	p.recent.trim(0)
	closeRivals(p.rivals)
	p.rivals = nil
	for _, w := range p.windows {
		w.Close()
	}
	if b := p.hold.batch; b != nil {
		b.Rows.Release()
		p.hold.batch = nil
	}
}
