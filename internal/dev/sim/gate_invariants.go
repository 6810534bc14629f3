package sim

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// gateInvariants holds the state of the checks of decisions, champion records and what replicas serve.
type gateInvariants struct {
	champions      map[int64]string  // writer of each champion record, by record number
	championHolder string            // member that wrote the last fence record, and so is the only one allowed to publish versions
	serves         tidemill.Champion // the last champion record that is no fence
	published      map[int64]bool    // set of published versions
	why            map[string]bool   // set of reasons given in champion records
	over           map[int64]string  // the final decision on each version that was rejected or superseded without having served
	chosen         map[int64]bool    // set of versions on which an operator has decided
	rejected       int64             // a version that was rejected since the last champion record, while its predecessor served; or 0
	judged         int64             // number of scored rows in the last state that a judge stored
	// outcomes counts the champion records by their kind, and other events of the gate by the names below.
	outcomes map[string]int
}

// Keys of gateInvariants.outcomes, besides the kinds of champion record.
const (
	outcomeRejected = "rejection"
	outcomeFrozen   = "end of live updates"
	outcomeReleased = "release"
	outcomeResumed  = "restart with a champion"
	outcomeRetired  = "retired file"
)

func newGateInvariants() gateInvariants {
	return gateInvariants{
		champions: map[int64]string{}, published: map[int64]bool{}, why: map[string]bool{}, over: map[int64]string{},
		chosen: map[int64]bool{}, outcomes: map[string]int{},
	}
}

// checkDecision checks a new decision on version n. It must have its evidence and the gate's state. Unless its writer
// was fenced, it must not forget scored rows, or overturn a final decision on a version that no operator has chosen.
func (c *gateInvariants) checkDecision(w *World, n int64, by string) {
	d, err := registry.ReadDecision(context.Background(), w.disk.bucket, modelName, n)
	var state gate.LineState
	if err != nil || len(d.Evidence) == 0 || d.Reason == "" || d.By == "" || json.Unmarshal(d.Line, &state) != nil {
		_ = w.fail("a decision on version %d without its evidence or the gate's state: %v", n, err)
	}
	w.tracef("version %d: %s", n, d.Decision)
	c.chosen[n] = c.chosen[n] || d.By != "gate"
	if by != c.championHolder || w.hasLostDurableData() {
		return
	}
	if state.Judged < c.judged {
		_ = w.fail("the gate had scored %d rows, and %d at its decision on version %d", c.judged, state.Judged, n)
	}
	c.judged = state.Judged
	switch was, final := c.over[n]; {
	case c.chosen[n]:
	case final && d.Decision != was:
		_ = w.fail("version %d was %s, and now it is %s", n, was, d.Decision)
	case !final && !c.published[n] && (d.Decision == tidemill.Rejected || d.Decision == tidemill.Superseded):
		c.over[n] = d.Decision
		if d.Decision == tidemill.Rejected {
			c.outcomes[outcomeRejected]++
			if state.Caught && state.Newest == c.serves.Version {
				c.rejected = n
			}
		}
	}
}

// checkChampion checks a new champion record, the record that says which model version serves.
func (c *gateInvariants) checkChampion(w *World, n int64, by string) {
	ctx, b := context.Background(), w.disk.bucket
	chain, _ := registry.ChampionChain(b, modelName)
	rec, err := registry.ReadChampion(ctx, chain, n)
	if err != nil {
		_ = w.fail("champion record %d: %v", n, err)
		return
	}
	c.champions[n] = by
	decision, reason := tidemill.Published, rec.Why
	switch rec.Kind {
	case registry.ChampionFence:
		w.tracef("%s fences the champions: %d", by, n)
		c.championHolder = by
		if c.serves.Version != 0 {
			c.outcomes[outcomeResumed]++
		}
		return
	case gate.KindWithdraw:
		w.tracef("%s withdraws version %d", by, rec.Version)
		decision, reason = tidemill.Rejected, "withdrawn: "+rec.Why
	case gate.KindRollback:
		w.tracef("%s rolls back to version %d", by, rec.Version)
	default:
		w.tracef("%s publishes version %d", by, rec.Version)
	}
	if by != c.championHolder {
		_ = w.fail("%s has published version %d, after %s had fenced it", by, rec.Version, c.championHolder)
	}
	before := c.serves
	c.serves, c.published[rec.Version], c.why[rec.Why], c.rejected = rec, true, true, 0
	switch {
	case rec.Frozen:
		c.outcomes[outcomeFrozen]++
	case rec.Kind == gate.KindGate && rec.By != "gate":
		c.outcomes[outcomeReleased]++
	default:
		c.outcomes[rec.Kind]++
	}
	if w.disk.lied {
		return
	}
	for _, version := range []int64{rec.Version, rec.Anchor} {
		if _, err := snapshot.ReadVersion(ctx, b, modelName, version); version != 0 && err != nil {
			_ = w.fail("champion record %d names version %d, which cannot be read: %v", n, version, err)
		}
	}
	ds, err := registry.ReadDecisions(ctx, b, modelName, rec.Version)
	if !slices.ContainsFunc(ds, func(d tidemill.Decision) bool { return d.Decision == decision && d.By == rec.By && d.Reason == reason }) {
		_ = w.fail("version %d is %s by %s because of %q, but there is no matching decision: %v", rec.Version, decision, rec.By, rec.Why, err)
	}
	if before.Version != 0 && registry.IsOperatorChoice(&before) && rec.By == "gate" && rec.Kind != gate.KindTakeover {
		_ = w.fail("the gate has replaced version %d, which an operator chose, by version %d", before.Version, rec.Version)
	}
}

// checkGateAgrees checks that the gate agrees with the last champion record, once it has stored the outcomes of new rows
// or of the job's end. Otherwise it would watch one version while the replicas serve another, or wait for the end of a
// manual choice that nobody made. Live updates must have ended if they led to a rejected version.
func (c *gateInvariants) checkGateAgrees(w *World, by string, line *gate.Line) {
	if by != c.championHolder || w.hasLostDurableData() || !line.Caught() {
		return
	}
	serves, byHand := c.serves.Version, c.serves.Version != 0 && registry.IsOperatorChoice(&c.serves)
	if c.serves.Kind == gate.KindWithdraw {
		serves = 0
	}
	if line.Champion().Version != serves || line.ByHand() != byHand {
		_ = w.fail("version %d serves (by hand: %v), and the gate of %s takes version %d for the champion (by hand: %v)",
			serves, byHand, by, line.Champion().Version, line.ByHand())
	}
	if c.rejected != 0 && !line.Frozen() && registry.ChampionAllowsDeltas(&c.serves) {
		_ = w.fail("version %d still gets live updates, although they led to the rejected version %d", serves, c.rejected)
	}
}

// checkDeletedVersionFile checks that a deleted object is no file of the champion or its anchor.
func (c *gateInvariants) checkDeletedVersionFile(w *World, name string) {
	rest, ok := strings.CutPrefix(name, "models/"+modelName+"/version/")
	if !ok || w.disk.lied {
		return
	}
	c.outcomes[outcomeRetired]++
	digits, _, _ := strings.Cut(rest, "/")
	if n, _ := strconv.ParseInt(digits, 10, 64); n == c.serves.Version || n == c.serves.Anchor {
		_ = w.fail("%s was deleted, while version %d serves with the anchor %d", name, c.serves.Version, c.serves.Anchor)
	}
}

// checkServedVersion checks that the version that a replica has begun to serve was published.
func (c *gateInvariants) checkServedVersion(w *World, n *node, version int64) {
	if !c.published[version] {
		_ = w.fail("%s serves version %d, which was never published", n.name, version)
	}
}

// checkPrediction checks that the version named in a prediction was published.
func (c *gateInvariants) checkPrediction(w *World, from string, version int64) {
	if !c.published[version] {
		_ = w.fail("%s answers from version %d, which was never published", from, version)
	}
}
