package gate

import (
	"strings"

	"github.com/tidemill/tidemill"
)

// Names and statuses of checks, as they stand in evidence.
const (
	CheckIntegrity = "integrity" // every file matches its checksum
	CheckFinite    = "finite"    // no NaN or Inf among the values
	CheckLoads     = "loads"     // loads and answers the probe rows
	CheckParity    = "parity"    // answers them as the trainer did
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
	Problem string // empty: all is well; else what is wrong, one clause
}

// well is the Finding of a check that passed.
var well = Finding{Made: true}

// FindingOf is a check that was made: passed if err is nil.
func FindingOf(err error) Finding {
	if err == nil {
		return well
	}
	return Finding{Made: true, Problem: err.Error()}
}

// Mechanics is what is known of a candidate's files before any statistics: the checks that no
// mode and no hand skips.
type Mechanics struct {
	Integrity Finding
	Finite    Finding
	Loads     Finding
	// Parity over ParityRows probe predictions; ParityDiff is the largest difference found,
	// relative to max(1, |prediction|), and ParityTolerance the largest allowed. Zero rows: not made.
	ParityRows      int
	ParityDiff      float64
	ParityTolerance float64
}

// Rival is what a candidate is compared with on its fresh rows: a version, or a constant prediction.
type Rival struct {
	There   bool
	Version int64   // 0: the constant
	Loss    float64 // weighted mean
	Lead    float64 // of the candidate, in standard errors beyond the margin
	Swings  int     // see Lead.Errors
}

// lead is Lead where it is to be trusted.
func (r *Rival) lead() float64 {
	if r.Swings < leastSwings {
		return 0
	}
	return r.Lead
}

// Facts is everything Decide looks at.
type Facts struct {
	Mechanics
	// Rows is the number of fresh rows: beyond the cuts of all sides, scored by all, with a weight.
	Rows int64
	// Events is the number of those whose label is not the usual one.
	Events int64
	// Loss is the candidate's weighted mean loss over those rows.
	Loss float64
	// Wild: on one of them its loss was not finite.
	Wild bool
	// Prior predicts the constant that was known at the time: the positive rate, the mean or the class shares. Its
	// margin is 0. Champion is not there when nothing serves; Anchor neither when the champion is the anchor.
	Prior, Champion, Anchor Rival
	// Lagging: what serves has fallen behind the constant of late.
	Lagging bool
	// Doubted is the former name of Lagging.
	//
	// Deprecated: Use Lagging.
	Doubted bool
}

// Least numbers of rows and events.
const (
	leastEvents     = 20    // before anything is said
	enoughEvents    = 500   // before a candidate is given up, unless max_examples says how many rows it gets
	provisionalRows = 256   // before a version may serve provisionally
	provisionalLead = 2.0   // over the constant; one model in five that is no better than it gets this far
	defaultRows     = 1000  // min_examples
	defaultMost     = 20000 // max_examples
)

// Verdict is what becomes of a candidate.
type Verdict struct {
	Decision    string // Published, Rejected with why, or Held with what is missing
	Provisional bool   // published before it is proven, since nothing proven serves
	at          string // the check that it rests on; undecided
}

// undecided marks a rejection for want of proof after all rows that a candidate gets.
const undecided = "undecided"

// Decide says what becomes of a candidate, why, and on which checks, in the order in which they are made. It depends on
// its arguments alone. Held is also the answer while evidence is still being gathered.
func Decide(spec tidemill.GateSpec, f Facts) (v Verdict, reason string, checks []tidemill.Check) {
	spec = withDefaults(spec)
	v = f.verdict(spec)
	checks = []tidemill.Check{
		finding(CheckIntegrity, "every file matches its checksum", f.Integrity),
		finding(CheckFinite, "all values are finite", f.Finite),
		finding(CheckLoads, "loads and answers", f.Loads),
		f.parity(),
	}
	if spec.Mode == tidemill.GateOff {
		checks = append(checks, tidemill.Check{Name: CheckRows, Status: Skipped, Detail: "gate.mode is off"})
	} else {
		checks = append(checks, f.rows(spec), f.compare(spec, CheckPrior, f.Prior),
			f.compare(spec, CheckChampion, f.Champion), f.compare(spec, CheckAnchor, f.Anchor))
	}
	return v, f.reason(spec, v, checks), checks
}

// verdict is Decide without its words, cheap enough for every block of rows.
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
	enough := f.enough(spec)
	open := ""
	for _, r := range f.rivals() {
		switch f.status(spec, r.name, r.Rival) {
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
	case f.provisional(spec):
		return Verdict{Decision: tidemill.Published, Provisional: true}
	case f.Rows >= spec.MaxExamples && (f.Events >= enoughEvents || spec.MaxExamples != mostByDefault(spec)):
		return Verdict{Decision: tidemill.Rejected, at: undecided}
	case !enough:
		open = CheckRows
	}
	return Verdict{Decision: tidemill.Held, at: open}
}

type named struct {
	name string
	*Rival
}

func (f *Facts) rivals() [3]named {
	return [3]named{{CheckPrior, &f.Prior}, {CheckChampion, &f.Champion}, {CheckAnchor, &f.Anchor}}
}

// enough reports whether there are rows enough to decide for good.
func (f *Facts) enough(spec tidemill.GateSpec) bool {
	return f.Rows >= floor(spec) && (f.Events >= leastEvents || spec.Prove == tidemill.ProveHarm)
}

// floor is how many rows a candidate is judged on at least: fewer than provisionalRows tell nothing.
func floor(spec tidemill.GateSpec) int64 {
	if spec.Prove == tidemill.ProveHarm {
		return spec.MinExamples
	}
	return max(spec.MinExamples, provisionalRows)
}

// provisional reports whether a candidate may serve before it is proven: nothing proven does that it could harm.
func (f *Facts) provisional(spec tidemill.GateSpec) bool {
	return (!f.Champion.There || f.Lagging || f.Doubted) && f.Rows >= rowsForProvisional(spec) && f.Events >= leastEvents &&
		f.Prior.lead() > provisionalLead && (!f.Champion.There || f.Loss < f.Champion.Loss)
}

// rowsForProvisional is the floor of rows below which nothing is published, not even provisionally: a min_examples above the
// default says that fewer rows are no fair sample.
func rowsForProvisional(spec tidemill.GateSpec) int64 {
	if spec.MinExamples > defaultRows {
		return spec.MinExamples
	}
	return provisionalRows
}

// status is how a candidate stands against one rival. With prove: harm it is only to be not proven worse, and to
// have a lower mean than the constant.
func (f *Facts) status(spec tidemill.GateSpec, name string, r *Rival) string {
	switch {
	case !r.There && name == CheckPrior:
		return Missing
	case !r.There:
		return Skipped
	case f.enough(spec) && r.lead() <= -needed(spec.Alpha, spec.MinExamples):
		return Failed
	case spec.Prove == tidemill.ProveHarm:
		if f.Rows == 0 || name == CheckPrior && !(f.Loss < r.Loss) {
			return Missing
		}
		return Passed
	case r.lead() >= needed(spec.Alpha, spec.MinExamples):
		return Passed
	}
	return Missing
}

// withDefaults fills in what a spec read from YAML already has. A margin of 0 is a margin.
func withDefaults(s tidemill.GateSpec) tidemill.GateSpec {
	if !(s.Alpha > 0 && s.Alpha < 1) {
		s.Alpha = 0.01
	}
	if s.MinExamples <= 0 {
		s.MinExamples = defaultRows
	}
	if s.MaxExamples <= 0 {
		s.MaxExamples = mostByDefault(s)
	}
	return s
}

// mostByDefault is max_examples where a spec does not say.
func mostByDefault(s tidemill.GateSpec) int64 { return defaultMost / defaultRows * s.MinExamples }

// rival names who a candidate is compared with.
func rival(name string, r *Rival) string {
	if name == CheckPrior {
		return "a constant prediction"
	}
	return "the " + strings.TrimPrefix(name, "vs_") + ", version " + number(r.Version)
}
