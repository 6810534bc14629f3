package spec

import (
	"reflect"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

const (
	negativesKey  = "train.negatives"
	negativesForm = "write how many negative rows there are to one that is trained on, such as 1 in 20"
	// rarestNegatives is the lowest sampling rate.
	rarestNegatives tidemill.OneIn = 100_000
)

var oneInPattern = regexp.MustCompile(`^1 +in +([0-9][0-9_]*|[0-9]{1,3}(?:,[0-9]{3})+)$`)

// parseOneIn reads a share such as "1 in 1,000".
func parseOneIn(text string) (tidemill.OneIn, bool) {
	m := oneInPattern.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, false
	}
	n, ok := parseInteger(strings.ReplaceAll(m[1], ",", ""))
	return tidemill.OneIn(n), ok && n > 0
}

// negatives decodes train.negatives.
func (d *decoder) negatives(n ast.Node, v reflect.Value) {
	s, _ := scalarOf(n)
	rate, ok := parseOneIn(s.text)
	if !ok {
		d.failWrongType(negativesKey, n, "a share such as 1 in 20", negativesForm)
		return
	}
	v.SetInt(int64(rate))
}

// defaultFirstBatch returns the default of train.first_batch. A job that samples negatives begins with larger batches, because the
// fixed cost of thousands of tiny steps would exceed that of its few examples.
func defaultFirstBatch(t *tidemill.TrainSpec) int {
	const sampled = 32
	if t.SamplesNegatives() {
		return min(sampled, max(1, t.Batch))
	}
	return 1
}

// checkNegatives validates train.negatives.
func (c *checker) checkNegatives() {
	switch s := c.s; {
	case s.Train.Negatives == 0:
	case s.Train.Negatives < 0 || s.Train.Negatives > rarestNegatives:
		c.addProblem(negativesKey, negativesForm, "%s must be 1 in 1 to %s, not %s", negativesKey, rarestNegatives, s.Train.Negatives)
	case !task.Label.In(s):
		c.addProblem(negativesKey, "leave it out", "%s has no meaning for a job without a label", negativesKey)
	case s.Label.Type != tidemill.Binary:
		c.addProblem(negativesKey, "leave it out", "%s needs a binary label, and the label's type is %s", negativesKey, s.Label.Type)
	}
}
