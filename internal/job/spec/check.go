package spec

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

var modelNames = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,128}$`)

// problem is one error in a spec, with the path of the key that it concerns.
type problem = feature.SpecProblem

// suggestValidName returns the remedy for a name that is not in valid.
func suggestValidName(name string, valid []string) string {
	if near := tidemill.Nearest(name, valid); near != "" && name != "" {
		return "did you mean " + near + "?"
	}
	if len(valid) == 0 {
		return "write {}: it has no settings"
	}
	return "use one of " + strings.Join(valid, ", ")
}

func itoa(i int) string { return strconv.Itoa(i) }

// findProblems returns all problems of s. The defaults of s must be filled in.
func findProblems(s *tidemill.Spec, schema *arrow.Schema) []problem {
	if p := findLongList(s); p != nil {
		return []problem{*p}
	}
	c := checker{s: s}
	if s.Model == "" {
		c.addProblem("model", "add model: NAME", "the spec names no model")
	} else if !modelNames.MatchString(s.Model) || s.Model == "." || s.Model == ".." {
		c.addProblem("model", "use 1 to 128 of A-Z a-z 0-9 _ . -", "invalid model name %q", s.Model)
	}
	c.checkEngine()
	c.checkStreamSection()
	if s.Time.MaxOutOfOrder < 0 {
		c.addProblem("time.max_out_of_order", "", "max_out_of_order is negative")
	}
	if s.Time.MaxOutOfOrder > 0 && s.Time.Column == "" {
		c.addProblem("time.max_out_of_order", "add column: to time", "max_out_of_order has no meaning without a time column")
	}
	c.checkLabelDelay(schema != nil)
	c.checkEventTime(schema != nil)
	c.checkSeriesSection(schema != nil)
	keysOfTask(s).check(&c, schema != nil)
	if s.Architecture.Kind == tidemill.Auto {
		c.rejectKeysChosenByAuto()
	} else {
		c.checkOptimizers()
	}
	c.checkTables()
	c.checkTrainSection()
	c.checkNegatives()
	c.checkGateSection()
	c.checkServeSection()
	c.requireInRange("shards", s.Shards, 1, 1<<14)
	if len(s.Ignore) > 0 && len(s.Features) > 0 {
		c.addProblem("ignore", "remove ignore or features", "ignore cannot be combined with features, which already lists every column that is used")
	}
	c.problems = append(c.problems, windowed.FindSpecProblems(s, schema)...)
	schema = windowed.ExtendSchema(s, schema)
	if schema != nil {
		c.rejectRawTimeFeatures(feature.SchemaWithComputedColumns(s, schema))
	}
	return append(c.problems, feature.FindSpecProblems(s, schema)...)
}

// rejectRawTimeFeatures reports a problem for each feature that would use a time column as a plain number. Unix milliseconds are so
// much larger than other inputs that the model could not learn.
func (c *checker) rejectRawTimeFeatures(schema *arrow.Schema) {
	for i, f := range c.s.Features {
		at := schema.FieldIndices(f.Column)
		if len(at) != 1 || c.s.Architecture.Kind == tidemill.Graph || feature.HasFixedTransforms(&f) || f.Standardize != nil || f.Bucketize != nil || f.Hash != nil || f.Vocabulary != nil || f.Part != "" {
			continue
		}
		switch schema.Field(at[0]).Type.ID() {
		case arrow.TIMESTAMP, arrow.DATE32, arrow.DATE64:
			c.addProblem(fmt.Sprintf("features[%d].column", i), "add standardize: {}, bucketize: {…} or hash: {}", "column %q is a time and cannot be used as a plain number", f.Column)
		}
	}
}

type checker struct {
	s        *tidemill.Spec
	problems []problem
}

func (c *checker) addProblem(path, remedy, what string, args ...any) {
	if len(c.problems) >= expr.MaxProblems {
		return
	}
	c.problems = append(c.problems, problem{Path: path, What: fmt.Sprintf(what, args...), Remedy: remedy})
}

func (c *checker) requireInRange(path string, v, lo, hi int) {
	if v < lo || v > hi {
		c.addProblem(path, "", "%s must be %d to %d, not %d", path, lo, hi, v)
	}
}

func (c *checker) requireAtLeast(path string, v, lo int64) {
	if v < lo {
		c.addProblem(path, "", "%s must be at least %d, not %d", path, lo, v)
	}
}

// requirePositive checks that v is finite and above 0.
func (c *checker) requirePositive(path string, v float64) {
	if !(v > 0) || math.IsInf(v, 0) {
		c.addProblem(path, "", "%s must be above 0, not %s", path, numtext.Exact(v))
	}
}
