package gate

import (
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

// This file keeps a contender from taking over while it is worse on a large slice, and rolls the line back if it becomes so.
// The note below has the reasons for the constants.
//
// # Slices
//
// The gate counts (slices.go) 40 values per column by Space-Saving, and halves the counts every 20,000 rows. Each slice has one sum per
// contender: its lead over the champion, plus a slack of 2 % of the champion's loss.
//
//   - a takeover needs a sum of 5 nats in each large slice, or 3 standard errors and 20 events (reason: the lead in all rows is proven long
//     before harm in one slice is, so the contender has the burden of proof)
//   - the slack is at least 1 % of the mean loss of all rows, and the rows in which all slices have 60 events count as 20 events (reason: a
//     slice without positives would otherwise never settle)
//   - after 5,000 events in all rows, any sum from 0 suffices (reason: new values may keep becoming large)
//   - at the end of a backlog, only a sum below −5 nats blocks (reason: no more rows may come)
//   - the sum stays between −50 and 8 nats, and never restarts (reason: a repaired rival recovers, and a bad one gets no further tries)
//   - a rollback needs a deficit of 25 nats and 3 standard errors; in a regression, Robbins' bound. Each further one needs 25 nats more, up
//     to 150 (reason: many slices are watched for ever, and their rows may fail together)
//   - the anchor moves only to a version that is no worse on the slices after its gain (reason: the change that brought the gain may have
//     ruined a slice)
//
// Limits. The line is not rolled back to an anchor that trails the baseline. A slice that all versions get wrong is only reported.
// Backtests ignore slices.

// CheckSlices names the evidence from a slice.
const CheckSlices = "slices"

const (
	sliceLimit     = 5    // nats of lead that settle a slice for or against a contender
	sliceErrors    = 3    // standard errors that do so too, after leastEvents events
	expectedEvents = 60   // or after the rows in which the other slices have this many
	sliceRowLimit  = 10   // the most that one row counts, in nats
	mostSliceLead  = 8    // upper bound on a lead, so that a good past does not hide a bad present
	mostSliceDebt  = 50   // upper bound on a deficit, so that a repaired contender recovers
	sliceRollback  = 25   // the least deficit on a slice, in nats, that rolls the line back
	patienceEvents = 5000 // number of events in all rows after which any lead settles a slice
)

// newestVersions is the name under which the job's newest versions are compared with the anchor.
const newestVersions = "the newest versions"

// sliceLead is a contender's lead over the champion on one slice, in nats. Each row adds a slack, so an equal contender gains.
type sliceLead struct {
	Sum    float64 `json:"sum,omitempty"`
	Square float64 `json:"square,omitempty"`
	Rows   int64   `json:"rows,omitempty"`
	Events int64   `json:"events,omitempty"` // number of rows with a minority label
	Loss   float64 `json:"loss,omitempty"`   // the champion's mean loss
}

// verdict returns 1 if a contender is shown to be no worse than the champion on a slice, -1 if it is clearly worse, and otherwise 0.
func (s *sliceState) verdict(x *slice, name string) int {
	d, all, bound := x.Leads[name], s.All.Leads[name], float64(sliceLimit)
	expected := float64(d.Rows) * float64(all.Events) / float64(max(1, all.Rows))
	if d.Events >= leastEvents || expected >= expectedEvents {
		bound = min(bound, sliceErrors*math.Sqrt(d.Square))
	}
	switch {
	case d.Sum >= bound:
		return 1
	case d.Sum <= -bound:
		return -1
	}
	return 0
}

// comparedRow describes a row for the comparisons on its slices.
type comparedRow struct {
	slices []*slice // the result of sliceState.countRow
	event  bool     // the row has a minority label
}

// addLead adds the losses of a contender and of the champion to one of the row's slices, and returns the row's lead. The slice of all
// rows must come first. The slack is at least that of half the mean loss, so that a slice with hardly any loss blocks nothing.
func (r *comparedRow) addLead(x *slice, name string, own, champion float64) float64 {
	d := x.Leads[name]
	d.Rows++
	d.Loss += (champion - d.Loss) / float64(d.Rows)
	if r.event {
		d.Events++
	}
	lead := champion - own + slackShare*max(d.Loss, r.slices[0].Leads[name].Loss/2)
	lead = min(max(lead, -sliceRowLimit), sliceRowLimit)
	d.Sum, d.Square = min(max(d.Sum+lead, -mostSliceDebt), mostSliceLead), d.Square+lead*lead
	x.setLead(name, d)
	return lead
}

// forget drops a contender's comparisons.
func (s *sliceState) forget(name string) {
	s.each(func(_ int, x *slice) { delete(x.Leads, name) })
}

// restartLine restarts the comparison of the newest versions with the anchor.
func (s *sliceState) restartLine() {
	s.forget(newestVersions)
	s.each(func(_ int, x *slice) { x.Trail = Margin{} })
}

// dropCredit makes the newest versions show anew that they are no worse than the anchor. Their deficits stay.
func (s *sliceState) dropCredit() {
	s.each(func(_ int, x *slice) {
		if d, ok := x.Leads[newestVersions]; ok {
			x.Leads[newestVersions] = sliceLead{Sum: min(0, d.Sum)}
		}
	})
}

// blocks reports whether a slice keeps a contender waiting.
func (s *sliceState) blocks(x *slice, name string) bool {
	return s.isLarge(x) && s.verdict(x, name) <= 0 && (x.Leads[name].Sum < 0 || s.All.Leads[name].Events < patienceEvents)
}

// obstacle returns the slice on which a contender has the lowest lead among those that block it, and the index of its column. It
// returns nil if there is none.
func (s *sliceState) obstacle(name string) (worst *slice, column int) {
	s.each(func(c int, x *slice) {
		if s.blocks(x, name) && (worst == nil || x.Leads[name].Sum < worst.Leads[name].Sum) {
			worst, column = x, c
		}
	})
	return worst, column
}

// clears reports whether a contender is shown to be no worse on every large slice.
func (s *sliceState) clears(name string) bool {
	x, _ := s.obstacle(name)
	return x == nil
}

// isWorse reports whether a contender is clearly worse on a large slice.
func (s *sliceState) isWorse(name string) (worse bool) {
	s.each(func(_ int, x *slice) { worse = worse || (s.isLarge(x) && s.verdict(x, name) < 0) })
	return worse
}

// newestMustClearSlices reports whether the slices decide if the newest versions may replace the serving anchor. After an ordinary
// rollback they do not, because the two are versions of one job.
func (s *LineState) newestMustClearSlices() bool {
	return s.Serves == byKept && (s.Outside || s.Slices.RolledBack)
}

// isBlockedBySlices reports whether a predictor may not take over because of a slice.
func (s *LineState) isBlockedBySlices(who int) bool {
	return who == byNewest && s.newestMustClearSlices() && !s.Slices.clears(newestVersions)
}

// compareLineOnSlices adds a row's losses of the newest versions and of the anchor, in nats. It rolls the line back if the
// newest versions are proven worse on one of the row's slices.
func (l *Line) compareLineOnSlices(row *comparedRow, newest, anchor float64, live bool) {
	s := &l.s
	for i, x := range row.slices {
		lead := row.addLead(x, newestVersions, newest, anchor)
		x.Trail.Add(lead)
		if x.Trail.Sum >= 0 || s.Serves != byNewest {
			x.Trail = Margin{}
		}
		deficit := x.Trail.Least - x.Trail.Sum
		if !l.provesHarm(&x.Trail, deficit) || !s.Slices.isLarge(x) || !l.canReturnToAnchor() {
			continue
		}
		l.takeOver(byKept, l.sliceRollbackEvidence(x, i-1, deficit), live)
		s.Slices.RolledBack, x.Leads[newestVersions] = true, sliceLead{}
		s.Slices.Rollbacks++
	}
}

// provesHarm reports whether the newest versions' deficit on a slice is enough for a rollback. Each rollback needs more than the one
// before. The nats of a regression are no odds if a slice's labels vary more than the others, so they need a stricter bound.
func (l *Line) provesHarm(trail *Margin, deficit float64) bool {
	if deficit < min(mostLimit, sliceRollback*float64(1+l.s.Slices.Rollbacks)) {
		return false
	}
	if l.logs {
		return deficit >= sliceErrors*math.Sqrt(trail.Square)
	}
	return trail.Proven(l.leastLimit) < 0
}

// canReturnToAnchor reports whether the anchor is fit to serve: it beats the baseline on the newest rows, and no veto bars it.
func (l *Line) canReturnToAnchor() bool {
	m := l.s.Figures.Kept.means()
	return !l.s.ByHand && !l.s.isVetoedByDelayedLoss(byKept) && m.Newest <= m.Constant
}

func (l *Line) sliceRollbackEvidence(x *slice, column int, deficit float64) tidemill.Check {
	return tidemill.Check{
		Name: CheckSlices, Status: Passed, Values: map[string]float64{"nats": deficit, "share": l.s.Slices.share(x)},
		Detail: fmt.Sprintf("the newest versions did worse than %s on %s, by a total of %.1f nats. That version serves until they catch up there",
			l.predictorDisplayName(byKept), l.describeSlice(x, column), deficit),
	}
}

// describeSlice describes a slice without its value.
func (l *Line) describeSlice(x *slice, column int) string {
	return fmt.Sprintf("a slice of column %s with %.0f %% of the rows", l.cfg.Gate.Slices[column], 100*l.s.Slices.share(x))
}

// describeObstacle describes the slice that keeps a contender waiting, or returns "".
func (l *Line) describeObstacle(name string) string {
	x, column := l.s.Slices.obstacle(name)
	if x == nil {
		return ""
	}
	what := "it waits for more rows of "
	if l.s.Slices.verdict(x, name) < 0 {
		what = "it is worse on "
	}
	return what + l.describeSlice(x, column) + ", which `tidemill job " + l.cfg.Model + "` names"
}
