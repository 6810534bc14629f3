package gate

import (
	"strings"

	"github.com/tidemill/tidemill"
)

// # Proving each version
//
// With gate.prove: not_worse, each candidate is tested as PROTOCOL 22 to 24 say. Losses are weighted and not clipped, because a few rare
// rows carry most of a model's value in clicks, fraud or revenue.
//
// The candidate's lead is the sum of the loss differences in its favour, measured in standard errors (loss_lead.go). Neighbouring rows are
// correlated, so the standard error is estimated from blocks of rows.
//
// A candidate can also look good only because the rare rows on which it fails badly have not come yet. The gate therefore estimates the
// size of one such loss from the skew of the differences, and subtracts six times that size from the sum.
//
// An event is a row whose label is not the usual one, such as a click. Every decision needs 20 events. An undecided candidate is not given
// up before it has seen 500 events.
//
// With the default settings, the decisions need these rows and leads:
//   - A candidate is published after 1,000 rows, at 3.4 standard errors ahead of the baseline, the champion and the anchor. It is
//     rejected at 3.4 behind any of them. Against the last two it is credited with gate.margin, so an equally good one is published.
//   - While no proven version serves, a candidate serves provisionally after 256 rows, at 2 ahead of the baseline.
//   - A champion that trails the baseline by 1 on 256 recent rows may be replaced by a provisional version. At 2 it is withdrawn, in
//     favour of the newest earlier champion that beats the baseline, or of the baseline. One that was promoted by hand stays.
//
// In tidemill bench gate, of 1,000 candidates that are worse than the champion by exactly gate.margin, 0 to 17 are wrongly published,
// depending on the stream. A candidate that is 20 % better needs a median of 1,008 rows on most streams, 4,096 with 1 % positives, and
// 35,840 with 0.1 %.
//
// Rejected:
//   - A betting test on clipped differences. It stays valid under repeated looks, but clipping changes the quantity that is tested. With
//     rare events it published models worse than the baseline and rejected better ones.
//   - Empirical Bernstein bounds. They need three to ten times the rows, because their width depends on the largest possible loss.
//   - Requiring superiority. A converged model would stop publishing and go stale.
//
// Limits. The standard error accounts only for correlations that span less than about a fifth of the test's rows. If day and night differ,
// min_examples should cover a day. If losses come in a few bursts, few candidates are ever proven: on the benchmark's stream of attacks,
// fewer than half within 50,000 rows. prove: harm, which publishes unless a version is proven worse, is meant for such streams.

// Names and statuses of checks, as they are stored in a decision's evidence.
const (
	CheckIntegrity = "integrity" // every file matches its checksum
	CheckFinite    = "finite"    // no NaN or Inf among the values
	CheckLoads     = "loads"     // the version loads and predicts the probe rows
	CheckParity    = "parity"    // the predictions for the probe rows equal the trainer's
	CheckRows      = "fresh_rows"
	CheckPrior     = "beats_prior"
	CheckChampion  = "vs_champion"
	CheckAnchor    = "vs_anchor"

	Passed  = "passed"
	Failed  = "failed"
	Missing = "missing"
	Skipped = "skipped"
)

// Finding is the outcome of one mechanical check. The zero value means it was not made.
type Finding struct {
	Made    bool
	Problem string // description of the failure, in one clause; empty if the check passed
}

// passedCheck is the Finding of a check that passed.
var passedCheck = Finding{Made: true}

// FindingOf returns the Finding of a check that returned err. The check passed if err is nil.
func FindingOf(err error) Finding {
	if err == nil {
		return passedCheck
	}
	return Finding{Made: true, Problem: err.Error()}
}

// Mechanics holds the results of the mechanical checks, which examine a candidate's files and need no labelled rows.
// Neither gate.mode nor a manual promotion skips them.
type Mechanics struct {
	Integrity Finding
	Finite    Finding
	Loads     Finding
	// ParityRows is the number of probe rows whose predictions were compared with the trainer's; 0 if the check was not
	// made. ParityDiff is the largest difference found, relative to max(1, |prediction|), and ParityTolerance is the
	// largest allowed.
	ParityRows      int
	ParityDiff      float64
	ParityTolerance float64
}

// Rival is a predictor that a candidate is compared with on unseen rows: another version or the constant baseline.
type Rival struct {
	There   bool
	Version int64   // number of the version compared with; 0 for the constant baseline
	Loss    float64 // the rival's weighted mean loss
	Lead    float64 // by how many standard errors the candidate beats the rival, allowing for the margin
	Swings  int     // how often the loss difference per block of rows rose above its mean; see Lead.Errors
}

// lossLeadIfReliable returns r.Lead, or 0 if r.Swings is so low that one or two bursts of rows dominate the result.
func (r *Rival) lossLeadIfReliable() float64 {
	if r.Swings < leastSwings {
		return 0
	}
	return r.Lead
}

// Facts is the evidence from which Decide makes its decision.
type Facts struct {
	Regression bool // as in Config
	Mechanics
	// Rows is the number of unseen rows: rows that lie after the cuts of all compared versions, were scored by all of
	// them, and have a positive weight.
	Rows int64
	// Events is the number of unseen rows with a minority label.
	Events int64
	// Loss is the candidate's weighted mean loss on the unseen rows.
	Loss float64
	// Wild is true if the candidate's loss was not finite on some row.
	Wild bool
	// Prior is the constant baseline: the positive rate, mean or class shares of the earlier rows. No margin applies to
	// it. Champion is absent if no version serves, and Anchor is also absent if the champion is the anchor.
	Prior, Champion, Anchor Rival
	// Lagging is true if the champion has fallen behind the baseline on recent rows.
	Lagging bool
	// OwnBaseline is as in Config.
	OwnBaseline string
}

// Thresholds of the test. An event is a row with a minority label.
const (
	leastEvents     = 20    // number of minority-label rows needed before any decision
	enoughEvents    = 500   // number of minority-label rows needed to reject an undecided candidate, unless the job sets max_examples
	provisionalRows = 256   // rows needed before a version may serve provisionally
	provisionalLead = 2.0   // minimum lead over the baseline for serving provisionally; one in five useless models reaches it
	defaultRows     = 1000  // default of min_examples
	defaultMost     = 20000 // default of max_examples
)

// Verdict is the decision on a candidate, without its explanation.
type Verdict struct {
	Decision    string // tidemill.Published, tidemill.Rejected or tidemill.Held
	Provisional bool   // the candidate is published before it is proven, because no proven version serves
	at          string // name of the check that caused the decision, or the value undecided (see below)
}

// undecided is recorded in place of a check's name (Verdict.at) if a candidate is rejected because its test is still
// inconclusive after max_examples rows.
const undecided = "undecided"

// Decide returns the verdict on a candidate, the reason, and the checks in the order in which they are made. The result
// depends only on the arguments. The verdict is Held while evidence is still being gathered.
func Decide(spec tidemill.GateSpec, f Facts) (v Verdict, reason string, checks []tidemill.Check) {
	spec = withDefaults(spec)
	v = f.verdict(spec)
	checks = []tidemill.Check{
		checkFromFinding(CheckIntegrity, "every file matches its checksum", f.Integrity),
		checkFromFinding(CheckFinite, "all values are finite", f.Finite),
		checkFromFinding(CheckLoads, "the version loads and makes predictions", f.Loads),
		f.probeParityCheck(),
	}
	if spec.Mode == tidemill.GateOff {
		checks = append(checks, tidemill.Check{Name: CheckRows, Status: Skipped, Detail: "gate.mode is off"})
	} else {
		checks = append(checks, f.rowCountCheck(spec), f.comparisonCheck(spec, CheckPrior, f.Prior),
			f.comparisonCheck(spec, CheckChampion, f.Champion), f.comparisonCheck(spec, CheckAnchor, f.Anchor))
	}
	return v, f.explainVerdict(spec, v, checks), checks
}

// verdict is Decide without the texts. It is cheap enough to call after every block of rows.
func (f *Facts) verdict(spec tidemill.GateSpec) Verdict {
	missing := ""
	for _, c := range []struct {
		name string
		f    Finding
	}{{CheckIntegrity, f.Integrity}, {CheckFinite, f.Finite}, {CheckLoads, f.Loads}} {
		if c.f.Made && c.f.Problem != "" {
			return Verdict{Decision: tidemill.Rejected, at: c.name}
		}
		if !c.f.Made && missing == "" {
			missing = c.name
		}
	}
	if f.ParityRows > 0 && !(f.ParityDiff <= f.ParityTolerance) {
		return Verdict{Decision: tidemill.Rejected, at: CheckParity}
	}
	if f.ParityRows <= 0 && missing == "" {
		missing = CheckParity
	}
	if missing != "" {
		return Verdict{Decision: tidemill.Held, at: missing}
	}
	if spec.Mode == tidemill.GateOff {
		return Verdict{Decision: tidemill.Published}
	}
	if f.Wild {
		return Verdict{Decision: tidemill.Rejected, at: CheckRows}
	}
	enough := f.hasEnoughRows(spec)
	open := ""
	for _, r := range f.comparisonOpponents() {
		switch f.comparisonStatus(spec, r.name, r.Rival) {
		case Failed:
			return Verdict{Decision: tidemill.Rejected, at: r.name}
		case Missing:
			if open == "" {
				open = r.name
			}
		}
	}
	switch {
	case open == "" && enough:
		return Verdict{Decision: tidemill.Published}
	case f.canServeProvisionally(spec):
		return Verdict{Decision: tidemill.Published, Provisional: true}
	case f.Rows >= spec.MaxExamples && (f.Events >= enoughEvents || spec.MaxExamples != defaultMaxExamples(spec)):
		return Verdict{Decision: tidemill.Rejected, at: undecided}
	case !enough:
		open = CheckRows
	}
	return Verdict{Decision: tidemill.Held, at: open}
}

type namedOpponent struct {
	name string
	*Rival
}

func (f *Facts) comparisonOpponents() [3]namedOpponent {
	return [3]namedOpponent{{CheckPrior, &f.Prior}, {CheckChampion, &f.Champion}, {CheckAnchor, &f.Anchor}}
}

// hasEnoughRows reports whether there are enough rows for a final decision.
func (f *Facts) hasEnoughRows(spec tidemill.GateSpec) bool {
	return f.Rows >= minTestRows(spec) && (f.Events >= leastEvents || spec.Prove == tidemill.ProveHarm)
}

// minTestRows returns the minimum number of rows on which a candidate is tested. A proof needs at least provisionalRows.
func minTestRows(spec tidemill.GateSpec) int64 {
	if spec.Prove == tidemill.ProveHarm {
		return spec.MinExamples
	}
	return max(spec.MinExamples, provisionalRows)
}

// canServeProvisionally reports whether a candidate may serve before it is proven. It may only if there is no champion, or the
// champion has fallen behind the baseline.
func (f *Facts) canServeProvisionally(spec tidemill.GateSpec) bool {
	return (!f.Champion.There || f.Lagging) && f.Rows >= minRowsToServeProvisionally(spec) && f.Events >= leastEvents &&
		f.Prior.lossLeadIfReliable() > provisionalLead && (!f.Champion.There || f.Loss < f.Champion.Loss)
}

// minRowsToServeProvisionally returns the minimum number of rows for a provisional publication. A min_examples above the default
// raises it, because that setting declares smaller samples unrepresentative.
func minRowsToServeProvisionally(spec tidemill.GateSpec) int64 {
	if spec.MinExamples > defaultRows {
		return spec.MinExamples
	}
	return provisionalRows
}

// comparisonStatus returns the status of the check that compares a candidate with one rival. With prove: harm, the candidate
// passes if it is not proven worse and, against the baseline, has the lower mean loss.
func (f *Facts) comparisonStatus(spec tidemill.GateSpec, name string, r *Rival) string {
	switch {
	case !r.There && name == CheckPrior:
		return Missing
	case !r.There:
		return Skipped
	case f.hasEnoughRows(spec) && r.lossLeadIfReliable() <= -requiredLead(spec.Alpha, spec.MinExamples):
		return Failed
	case spec.Prove == tidemill.ProveHarm:
		if f.Rows == 0 || name == CheckPrior && !(f.Loss < r.Loss) {
			return Missing
		}
		return Passed
	case r.lossLeadIfReliable() >= requiredLead(spec.Alpha, spec.MinExamples):
		return Passed
	}
	return Missing
}

// withDefaults fills in the defaults that a spec read from YAML already has. A margin of 0 is a valid setting and is
// kept.
func withDefaults(s tidemill.GateSpec) tidemill.GateSpec {
	if !(s.Alpha > 0 && s.Alpha < 1) {
		s.Alpha = 0.01
	}
	if s.MinExamples <= 0 {
		s.MinExamples = defaultRows
	}
	if s.MaxExamples <= 0 {
		s.MaxExamples = defaultMaxExamples(s)
	}
	return s
}

// defaultMaxExamples returns the default of max_examples.
func defaultMaxExamples(s tidemill.GateSpec) int64 { return defaultMost / defaultRows * s.MinExamples }

// opponentName names the predictor that a candidate is compared with, for messages: the baseline, the champion or the anchor.
func (f *Facts) opponentName(name string, r *Rival) string {
	if name == CheckPrior {
		return baselineWithArticle(f.OwnBaseline)
	}
	return "the " + strings.TrimPrefix(name, "vs_") + ", version " + formatThousands(r.Version)
}
