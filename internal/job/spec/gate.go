package spec

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// gateClip is the default of the key gate.clip, which is still accepted but has no effect.
const gateClip = 0.5

func gateDefaults(g *tidemill.GateSpec) {
	setTextIfEmpty(&g.Mode, tidemill.GateOn)
	setTextIfEmpty(&g.Prove, tidemill.ProveLine)
	setIfZero(&g.Margin, 0.01)
	setIfZero(&g.Alpha, 0.01)
	setIfZero(&g.Clip, gateClip)
	setIfZero(&g.MinExamples, 1000)
	setIfZero(&g.MaxExamples, 20*min(g.MinExamples, 1<<58))
}

func rejectGateZeros(g *tidemill.GateSpec, refuse rejectZeroFunc) {
	refuse("gate.margin", g.Margin == 0, 0.01, "give a small number such as 1e-6")
	refuse("gate.alpha", g.Alpha == 0, 0.01, "")
	refuse("gate.clip", g.Clip == 0, 0.5, "")
	refuse("gate.min_examples", g.MinExamples == 0, 1000, "give 1 or more")
	refuse("gate.max_examples", g.MaxExamples == 0, "20×min_examples", "")
}

func (c *checker) checkGateSection() {
	g := &c.s.Gate
	if modes := []string{tidemill.GateOn, tidemill.GateOff}; !slices.Contains(modes, g.Mode) {
		c.addProblem("gate.mode", suggestValidName(g.Mode, modes), "unknown gate mode %q", g.Mode)
	}
	if proofs := []string{tidemill.ProveLine, tidemill.ProveNotWorse, tidemill.ProveHarm}; !slices.Contains(proofs, g.Prove) {
		c.addProblem("gate.prove", suggestValidName(g.Prove, proofs), "unknown value %q for gate.prove", g.Prove)
	}
	c.requirePositive("gate.margin", g.Margin)
	if !(g.Alpha > 0 && g.Alpha < 1) {
		c.addProblem("gate.alpha", "write an error probability such as 0.01", "gate.alpha must lie between 0 and 1, not %s", numtext.Exact(g.Alpha))
	}
	c.requirePositive("gate.clip", g.Clip)
	c.requireAtLeast("gate.min_examples", g.MinExamples, 1)
	if g.Every < 0 {
		c.addProblem("gate.every", "write a duration such as 10m", "gate.every cannot be negative")
	}
	if g.MinExamples >= 1 && g.MaxExamples < g.MinExamples {
		c.addProblem("gate.max_examples", "", "gate.max_examples %d is below min_examples %d", g.MaxExamples, g.MinExamples)
	}
}
