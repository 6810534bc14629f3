package gate

import (
	"fmt"
	"math"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// This file builds the evidence texts of the checks. Each text states the measurement and, if evidence is missing, how
// much is needed.

func checkFromFinding(name, good string, f Finding) tidemill.Check {
	switch {
	case !f.Made:
		return tidemill.Check{Name: name, Status: Missing, Detail: "not checked yet"}
	case f.Problem != "":
		return tidemill.Check{Name: name, Status: Failed, Detail: f.Problem}
	}
	return tidemill.Check{Name: name, Status: Passed, Detail: good}
}

func (f *Facts) probeParityCheck() tidemill.Check {
	c := tidemill.Check{Name: CheckParity}
	if f.ParityRows <= 0 {
		c.Status, c.Detail = Missing, "no probe rows were available to compare its predictions with the trainer's; usually the topic had no usable rows yet when the version was made"
		return c
	}
	c.Values = map[string]float64{"rows": float64(f.ParityRows), "tolerance": f.ParityTolerance}
	if isFinite(f.ParityDiff) {
		c.Values["max_difference"] = f.ParityDiff
	}
	if f.ParityDiff <= f.ParityTolerance {
		c.Status = Passed
		c.Detail = fmt.Sprintf("its predictions match the trainer's on %d probe rows (largest difference %s)", f.ParityRows, numtext.Rounded(f.ParityDiff, 2))
	} else {
		c.Status = Failed
		c.Detail = fmt.Sprintf("served predictions differ from the trainer's by %s on %d probe rows (limit %.0e)", numtext.Rounded(f.ParityDiff, 2), f.ParityRows, f.ParityTolerance)
	}
	return c
}

func (f *Facts) rowCountCheck(spec tidemill.GateSpec) tidemill.Check {
	c := tidemill.Check{Name: CheckRows, Status: Passed, Values: map[string]float64{
		"rows": float64(f.Rows), "min_examples": float64(spec.MinExamples), "max_examples": float64(spec.MaxExamples),
		"events": float64(f.Events), "min_events": leastEvents,
	}}
	switch {
	case f.Wild:
		c.Status, c.Detail = Failed, fmt.Sprintf("its loss is not finite on one of %s unseen rows: the prediction was invalid or infinite", formatThousands(f.Rows+1))
	case f.Rows < minTestRows(spec):
		c.Status, c.Detail = Missing, fmt.Sprintf("%s of at least %s unseen rows", formatThousands(f.Rows), formatThousands(minTestRows(spec)))
	case !f.hasEnoughRows(spec):
		c.Status, c.Detail = Missing, fmt.Sprintf("%s unseen rows, but only %d have a minority label, and the test needs %d", formatThousands(f.Rows), f.Events, leastEvents)
	default:
		c.Detail = fmt.Sprintf("%s; at least %s are needed", f.describeSampleSize(), formatThousands(minTestRows(spec)))
	}
	return c
}

func (f *Facts) comparisonCheck(spec tidemill.GateSpec, name string, r Rival) tidemill.Check {
	c := tidemill.Check{Name: name, Status: f.comparisonStatus(spec, name, &r)}
	if !r.There {
		switch {
		case name == CheckPrior:
			c.Detail = "no row was scored"
		case name == CheckAnchor && f.Champion.There:
			c.Detail = "the champion is the anchor"
		default:
			c.Detail = "no version serves yet"
		}
		return c
	}
	margin := spec.Margin
	if name == CheckPrior {
		margin = 0
	}
	z := requiredLead(spec.Alpha, spec.MinExamples)
	c.Values = map[string]float64{
		"rows": float64(f.Rows), "loss": f.Loss, "rival_loss": r.Loss, "margin": margin, "lead": r.lossLeadIfReliable(), "lead_needed": z,
	}
	for k, v := range c.Values {
		if !isFinite(v) { // evidence is stored as JSON, which cannot hold NaN or Inf
			delete(c.Values, k)
		}
	}
	if r.Version != 0 {
		c.Values["rival_version"] = float64(r.Version)
	}
	c.Detail = f.describeDifference(name, &r) + "; "
	switch {
	case c.Status == Failed:
		c.Detail += fmt.Sprintf("worse by %s standard errors (threshold %.1f)", numtext.Fixed(-r.lossLeadIfReliable(), 1), z)
		if name == CheckPrior && f.Loss > 2*r.Loss {
			c.Detail += "; a loss this high is often caused by numbers far from 0 (standardize features, scale a label) or too few steps (lower train.batch)"
		}
	case spec.Prove == tidemill.ProveHarm && c.Status == Passed:
		c.Detail += "not proven worse, which is all that prove: harm requires"
	case spec.Prove == tidemill.ProveHarm:
		c.Detail += "its mean loss is not below the baseline's"
	case c.Status == Passed && margin > 0:
		c.Detail += fmt.Sprintf("%s standard errors beyond the %s %% margin, %.1f needed", numtext.Fixed(r.lossLeadIfReliable(), 1), numtext.Exact(trimFloatNoise(100*margin)), z)
	case c.Status == Passed:
		c.Detail += fmt.Sprintf("%s standard errors, %.1f needed", numtext.Fixed(r.lossLeadIfReliable(), 1), z)
	default:
		c.Detail += f.describeProgress(&r, z)
	}
	return c
}

// describeDifference describes how a candidate's loss compares with a rival's: "9 % lower loss than version 12 (0.0486, 0.0533)
// on 14,200 unseen rows, 142 of them …".
func (f *Facts) describeDifference(name string, r *Rival) string {
	u := numtext.LossUnit{Regression: f.Regression}
	own, other := u.LossForDisplay(f.Loss), u.LossForDisplay(r.Loss)
	how := "the same " + u.Name() + " as"
	switch by := 100 * math.Abs(own-other) / math.Abs(other); {
	case !isFinite(by):
		how = "a loss that cannot be expressed as a percentage of"
	case by >= 0.05 && own < other:
		how = percent(by) + " lower " + u.Name() + " than"
	case by >= 1000:
		how = fmt.Sprintf("%s times the %s of", numtext.Rounded(own/other, 3), u.Name())
	case by >= 0.05:
		how = percent(by) + " higher " + u.Name() + " than"
	}
	return fmt.Sprintf("%s %s (%s, %s) on %s", how, f.opponentName(name, r), numtext.Short(own), numtext.Short(other), f.describeSampleSize())
}

// describeProgress describes how far a lead is from the threshold z, and how many more rows it would need at the current rate.
func (f *Facts) describeProgress(r *Rival, z float64) string {
	switch {
	case r.Swings < leastSwings && math.Abs(r.Lead) >= 1:
		return fmt.Sprintf("the lead comes from only %d bursts of rows, and at least %d are needed", max(1, r.Swings), leastSwings)
	case r.lossLeadIfReliable() < 0.3:
		return fmt.Sprintf("the lead is %s standard errors, %.1f needed: no clear difference yet", numtext.Fixed(r.lossLeadIfReliable(), 1), z)
	}
	more := float64(f.Rows) * (z*z/(r.lossLeadIfReliable()*r.lossLeadIfReliable()) - 1)
	if more <= 0 {
		return fmt.Sprintf("the lead is %s standard errors, %.1f needed", numtext.Fixed(r.lossLeadIfReliable(), 1), z)
	}
	return fmt.Sprintf("the lead is %s standard errors, %.1f needed; at this rate that takes about %s more rows", numtext.Fixed(r.lossLeadIfReliable(), 1), z, formatThousands(roundUpTwoDigits(more)))
}

// explainVerdict returns a one-sentence explanation of a verdict.
func (f *Facts) explainVerdict(spec tidemill.GateSpec, v Verdict, checks []tidemill.Check) string {
	detail := func(name string) string {
		for _, c := range checks {
			if c.Name == name {
				return c.Detail
			}
		}
		return ""
	}
	switch {
	case v.Decision == tidemill.Published && spec.Mode == tidemill.GateOff:
		return "unproven: gate is off"
	case v.Provisional:
		first := "first version, provisional: "
		if f.Champion.There {
			first = fmt.Sprintf("provisional, replacing version %d, which does worse than %s: ", f.Champion.Version, baselineWithArticle(f.OwnBaseline))
		}
		return first + f.describeDifference(CheckPrior, &f.Prior) + "; one in five models that are no better also passes this test, so proof needs more rows"
	case v.Decision == tidemill.Published && spec.Prove == tidemill.ProveHarm && !f.Champion.There:
		return "first version, not proven worse: " + f.describeDifference(CheckPrior, &f.Prior)
	case v.Decision == tidemill.Published && spec.Prove == tidemill.ProveHarm:
		return "not proven worse: " + f.describeDifference(CheckChampion, &f.Champion)
	case v.Decision == tidemill.Published && !f.Champion.There:
		return "first version, proven: " + detail(CheckPrior)
	case v.Decision == tidemill.Published:
		return "proven: " + detail(CheckChampion)
	case v.at == undecided:
		var open []string
		for _, c := range checks {
			if c.Status == Missing {
				open = append(open, c.Detail)
			}
		}
		return fmt.Sprintf("undecided after %s rows (max_examples): %s", formatThousands(f.Rows), strings.Join(open, "; "))
	case v.Decision == tidemill.Held && v.at == CheckRows && f.Rows > 0 && f.Prior.There && f.Rows >= provisionalRows:
		return "more evidence is needed: " + detail(CheckRows) + "; so far " + detail(CheckPrior)
	case v.Decision == tidemill.Held:
		return "more evidence is needed: " + detail(v.at)
	}
	return detail(v.at)
}

// describeSampleSize describes the number of unseen rows, and the number with a minority label if these are rare.
func (f *Facts) describeSampleSize() string {
	s := formatThousands(f.Rows) + " unseen rows"
	if f.Events < f.Rows/4 {
		s += fmt.Sprintf(", %s of them with a minority label", formatThousands(f.Events))
	}
	return s
}

func percent(x float64) string {
	if x < 10 {
		return fmt.Sprintf("%s %%", numtext.Rounded(x, 2))
	}
	return fmt.Sprintf("%.0f %%", x)
}

// trimFloatNoise removes floating-point noise, as in 1.0000000000000002.
func trimFloatNoise(x float64) float64 { return math.Round(x*1e9) / 1e9 }

// roundUpTwoDigits rounds x up to two significant digits.
func roundUpTwoDigits(x float64) int64 {
	if !(x < 1e15) {
		return 1e15
	}
	unit := math.Pow(10, max(0, math.Floor(math.Log10(max(1, x)))-1))
	return int64(math.Ceil(x/unit) * unit)
}

// formatThousands formats n with commas as thousands separators.
func formatThousands(n int64) string { return numtext.Count(n) }

// lossUnit returns the unit in which reasons give losses.
func (c *Config) lossUnit() numtext.LossUnit { return numtext.LossUnit{Regression: c.Regression} }
