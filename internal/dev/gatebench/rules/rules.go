package main

import "github.com/tidemill/tidemill/internal/dev/overlay"

// A rule is a part of the default gate, with the case of "tidemill bench gate" that is worse without it. The edit switches
// it off. docs/design/gate.md lists the rules under the same names.
type rule struct {
	name, needs    string
	file, old, new string
}

var rules = []rule{
	{"Records", "lognormal-5%", "line_losses.go", "record := min(mostLimit, l.leastLimit+s.Record[a])", "record := l.leastLimit"},
	{"Clearing records", "elec2-fast/50/10", "line_losses.go", "s.Record = [numPredictors]float64{}", ""},
	{"Young champions", "elec2-fast/200/10", "line.go", "youngRows    = 300", "youngRows = 0"},
	{"Outliers", "wrong-labels", "cusum.go", "return a.Sum - a.Top", "return a.Sum"},
	{"Debt", "elec2-fast/5000/5000", "line.go", "debtShare    = 0.25", "debtShare = 0"},
	{"Anchor", "live-damage", "line_losses.go", "a == byKept && !compared ||", "a == byKept ||"},
	{"Slack", "noisy-5%", "line.go", "slackShare   = 0.02", "slackShare = 0.0"},
	{"Limit with live updates", "delay-prices", "line_losses.go", "s.Updated && s.Serves == byNewest", "false"},
	{"First rows", "small-table", "line.go", "leastJudged = 100", "leastJudged = 0"},
	{"Predecessor", "nightly-damage", "line.go", "trailLimit   = 30", "trailLimit = 1 << 60"},
	{"Predecessor and baseline", "late-classes", "line.go", " && !(e.Loss < e.Baseline)", ""},
	{"Predecessor and last rows", "live-levels", "line.go", " && maxSuffixGainOnPredecessor(e.Worse) < lostLimit", ""},
	{"No updates after a rejection", "nightly-damage", "line.go", "l.s.Held++", ""},
	{"Totals of the backlog", "new-classes", "line.go", "if lead >= l.leastLimit {", "if false {"},
	{"Worst two versions", "new-classes", "line.go", "p.Won > p.Lost &&", "false &&"},
	{"Frozen baseline", "backlog-forever", "line.go", "l.cfg.Delay.Forever &&", "false &&"},
	{"Veto", "delay-bursts", "loss_at_label_delay.go", "if !e.Early && unit > 0 {", "if false {"},
	{"Veto over two delays", "delay-prices", "loss_at_label_delay.go", "return sum > 0", "return sum > 1e300"},
	{"Veto after the backlog", "backlog-delay", "loss_at_label_delay.go", "l.s.Delayed.Veto && m.Newest", "false && m.Newest"},
	{"History", "backfill", "line.go", "l.handleBackfill(e)", ""},
	{"Stuck labels", "outage", "stuck_labels.go", "leastChanges = 40", "leastChanges = 1 << 60"},
	{"Expected runs", "weekend", "stuck_labels.go", "case b.Surprise >= b.Usual:", "case true:"},
	{"Recurring runs", "waves", "stuck_labels.go", "b.Run /= 2", "b.Run = 0"},
}

func (r *rule) disablingEdits() []overlay.Edit {
	return []overlay.Edit{{File: "trainer/judge/gate/" + r.file, Old: r.old, New: r.new}}
}
