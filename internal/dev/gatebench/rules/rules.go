package main

import "github.com/tidemill/tidemill/internal/dev/overlay"

// A rule is a part of the default gate, with the case of "tidemill bench gate" that is worse without it. The edit switches
// it off. Losses are multiples of the baseline's. A replay is named by its stream, the rows between versions, and the rows
// until a version can serve.
type rule struct {
	name, needs    string
	file, old, new string
}

var rules = []rule{
	// The limit is counted from the account's record, up to 150 nats. Without the rule: 40 switches instead of 0.
	{"Records", "lognormal-5%", "line_losses.go", "record := min(mostLimit, l.leastLimit+s.Record[a])", "record := l.leastLimit"},
	// A withdrawal clears the records. Without the rule: loss 0.745 instead of 0.722.
	{"Clearing records", "elec2-fast/50/10", "line_losses.go", "s.Record = [numPredictors]float64{}", ""},
	// Records do not delay a withdrawal for 300 rows after a takeover. Without the rule: loss 0.786 instead of 0.758.
	{"Young champions", "elec2-fast/200/10", "line.go", "youngRows    = 300", "youngRows = 0"},
	// The largest row of an account does not count. Without the rule: loss 0.012 instead of 0.008.
	{"Outliers", "wrong-labels", "cusum.go", "return a.Sum - a.Top", "return a.Sum"},
	// A return must win back a quarter of the loss. Without the rule: worst stretch 996 nats instead of 200.
	{"Debt", "elec2-fast/5000/5000", "line.go", "debtShare    = 0.25", "debtShare = 0"},
	// An earlier version can take over. Without the rule: loss 0.859 instead of 0.743.
	{"Anchor", "live-damage", "line_losses.go", "a == byKept && !compared ||", "a == byKept ||"},
	// The newest version may trail the anchor by 2 %. Without the rule: old versions answer 74 % of the rows instead of 0 %.
	{"Slack", "noisy-5%", "line.go", "slackShare   = 0.02", "slackShare = 0.0"},
	// 50 nats instead of 8. Without the rule: 56 switches instead of 6.
	{"Limit with live updates", "delay-prices", "line_losses.go", "s.Updated && s.Serves == byNewest", "false"},
	// No version serves before 100 rows are scored. Without the rule: loss 1.299 instead of 1.000.
	{"First rows", "small-table", "line.go", "leastJudged = 100", "leastJudged = 0"},
	// A version far behind its predecessor is rejected. Without the rule: loss 1.302 instead of 0.769.
	{"Predecessor", "nightly-damage", "line.go", "trailLimit   = 30", "trailLimit = 1 << 60"},
	// Unless it beats the baseline on these rows. Without the rule: loss 1.000 instead of 0.155.
	{"Predecessor and baseline", "late-classes", "line.go", " && !(e.Loss < e.Baseline)", ""},
	// Or gains 8 nats on the last of them. Without the rule: loss 0.206 instead of 0.114.
	{"Predecessor and last rows", "live-levels", "line.go", " && maxSuffixGainOnPredecessor(e.Worse) < lostLimit", ""},
	// The champion loses its live updates, which lead to the rejected version. Without the rule: loss 1.302 instead of 0.769.
	{"No updates after a rejection", "nightly-damage", "line.go", "l.s.Held++", ""},
	// The last version serves if the line leads in total. Without the rule: loss 1.000 instead of 0.206.
	{"Totals of the backlog", "new-classes", "line.go", "if lead >= l.leastLimit {", "if false {"},
	// They are left out of these totals. Without the rule: loss 1.000 instead of 0.206.
	{"Worst two versions", "new-classes", "line.go", "p.Won > p.Lost &&", "false &&"},
	// With forever, the baseline does not learn either. Without the rule: loss 1.000 instead of 0.801.
	{"Frozen baseline", "backlog-forever", "line.go", "l.cfg.Delay.Forever &&", "false &&"},
	// Losses at the label delay can bar the line. Without the rule: loss 1.672 instead of 1.135.
	{"Veto", "delay-bursts", "loss_at_label_delay.go", "if !e.Early && unit > 0 {", "if false {"},
	// Only if it trails over that time as a whole. Without the rule: 18 switches instead of 6.
	{"Veto over two delays", "delay-prices", "loss_at_label_delay.go", "return sum > 0", "return sum > 1e300"},
	// A bad end of a table leaves no veto. Without the rule: loss 1.000 instead of 0.812.
	{"Veto after the backlog", "backlog-delay", "loss_at_label_delay.go", "l.s.Delayed.Veto && m.Newest", "false && m.Newest"},
	// Old events do not replace the champion. Without the rule: worst stretch 43 nats instead of 9.
	{"History", "backfill", "line.go", "l.handleBackfill(e)", ""},
	// The version from before a long run serves. Without the rule: loss 0.949 instead of 0.737.
	{"Stuck labels", "outage", "stuck_labels.go", "leastChanges = 40", "leastChanges = 1 << 60"},
	// Predicted labels do not lengthen a run. Without the rule: loss 0.419 instead of 0.018.
	{"Expected runs", "weekend", "stuck_labels.go", "case b.Surprise >= b.Usual:", "case true:"},
	// A run that has ended raises the length for the next alarm. Without the rule: loss 0.851 instead of 0.817.
	{"Recurring runs", "waves", "stuck_labels.go", "b.Run /= 2", "b.Run = 0"},
}

func (r *rule) disablingEdits() []overlay.Edit {
	return []overlay.Edit{{File: "trainer/judge/gate/" + r.file, Old: r.old, New: r.new}}
}
