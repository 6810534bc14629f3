package feature

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// Limits of a spec's features.
const (
	maxLearnRows = 1 << 20 // maximum number of values buffered while edges or a vocabulary are learned
	maxMultiHot  = 1024    // maximum entries per row; kept small because duplicates are found by scanning
	maxName      = 128
)

// SpecProblem is one error in a spec's features, label, weight or time.
type SpecProblem struct {
	// Path locates the problem in the spec, such as "features[2].clip". The key need not be present in the file.
	Path   string
	What   string // description of the problem, as one clause
	Remedy string // advice on how to fix the problem; may be empty
	// Line and Column give the position within the text at Path, counting from 1. They are 0 if the problem concerns
	// the whole text.
	Line, Column int
}

// SetDefaults fills in the default name of f and the default parameters of its transforms.
func SetDefaults(f *tidemill.FeatureSpec) {
	if f.Name == "" {
		f.Name = f.Column
		if len(f.Cross) > 0 {
			f.Name = strings.Join(f.Cross, "_x_")
		}
	}
	if b := f.Bucketize; b != nil && b.Quantiles != 0 && b.LearnRows == 0 {
		b.LearnRows = 1000
	}
	if v := f.Vocabulary; v != nil && v.LearnRows != 0 && v.MaxSize == 0 {
		v.MaxSize = 10_000
	}
	if m := f.MultiHot; m != nil {
		if m.Separator == "" {
			m.Separator = " "
		}
		if m.Max == 0 {
			m.Max = 64
		}
	}
}

// SetDefaultsByColumnType fills in the defaults that depend on column types: numeric features are standardized unless they set Raw.
// SetDefaultsByColumnType does nothing if schema is nil.
func SetDefaultsByColumnType(s *tidemill.Spec, schema *arrow.Schema) {
	if !initializesFromLabelStats(s) || schema == nil {
		return
	}
	schema = SchemaWithComputedColumns(s, schema)
	for i := range s.Features {
		f := &s.Features[i]
		at := findColumn(schema, f.Column, 0)
		if at < 0 || f.Raw || f.Standardize != nil {
			continue
		}
		if c := columnTypeClassOf(schema.Field(at).Type); (c.isNumeric() || c == classBool || f.Length > 0) && modelInputKindOf(f, c) == roleDense {
			f.Standardize = &tidemill.Standardize{}
		}
	}
}

// modelInputKind is the kind of model input that a feature becomes.
type modelInputKind uint8

const (
	roleUnknown  modelInputKind = iota // the role cannot be determined without the schema
	roleDense                          // a dense number
	roleBucket                         // a bucketized number
	roleCategory                       // one category per row
	roleMulti                          // several categories per row
	roleCross
	roleConstant // the same id in every row; used for the match strength of a feature with attention
)

func modelInputKindOf(f *tidemill.FeatureSpec, c columnTypeClass) modelInputKind {
	switch {
	case len(f.Cross) > 0:
		return roleCross
	case f.MultiHot != nil:
		return roleMulti
	case f.Hash != nil || f.Vocabulary != nil || f.Part != "":
		return roleCategory
	case f.Bucketize != nil:
		return roleBucket
	case f.Impute != nil || HasFixedTransforms(f) || f.Standardize != nil || f.Raw || f.Length != 0:
		return roleDense
	case c == classUnknown:
		return roleUnknown
	case c == classText:
		return roleCategory
	}
	return roleDense
}

// FindSpecProblems returns all problems in the features, label, weight and time of s. If schema is not nil, it also checks that
// the columns exist and have types that the transforms accept. It does not modify s.
func FindSpecProblems(s *tidemill.Spec, schema *arrow.Schema) []SpecProblem {
	return findProblems(specChecker{s: s, schema: schema})
}

func findProblems(c specChecker) []SpecProblem {
	s := c.s
	c.lengths = map[string]int{}
	c.checkExpressions()
	if task.Label.In(s) {
		c.checkLabel("label", &s.Label)
		c.checkMaxClasses()
	}
	c.checkMoreLabels()
	if task.Catalogue.In(s) {
		c.checkItemColumn()
	}
	c.checkCountedFeatures()
	if s.Weight != "" {
		if cl, ok := c.columnTypeClass("weight", s.Weight); ok && cl != classUnknown && !cl.isNumeric() {
			c.addProblem("weight", "", "column %q is %s and cannot be a weight", s.Weight, cl)
		}
	}
	if s.Time.Column != "" {
		if cl, ok := c.columnTypeClass("time.column", s.Time.Column); ok && cl != classUnknown && cl != classTime && !cl.isNumeric() && cl != classText {
			c.addProblem("time.column", "use a timestamp, a date, a Unix time or text such as 2006-01-02T15:04:05Z", "column %q is %s and cannot be a time", s.Time.Column, cl)
		} else if ok && cl == classFloat {
			if t := c.schema.Field(findColumn(c.schema, s.Time.Column, 0)).Type; t.ID() == arrow.FLOAT32 || t.ID() == arrow.FLOAT16 {
				c.addProblem("time.column", "produce it as float64", "column %q is %s, which is too imprecise for Unix times", s.Time.Column, t)
			}
		}
	}
	if _, err := zone.New(s.Time.Zone); err != nil {
		c.addZoneError("time.zone", err)
	}
	c.checkFeatures()
	c.checkSlices()
	return c.problems
}

func (c *specChecker) addZoneError(path string, err error) {
	if in, ok := errors.AsType[*tidemill.InputError](err); ok {
		c.addProblem(path, in.Remedy, "%s", in.What)
		return
	}
	c.addProblem(path, "write a zone name such as Europe/Berlin", "%s", err)
}

type specChecker struct {
	// widened is set if the topic's lists of integers may have become lists of floats since the job was submitted.
	widened  bool
	s        *tidemill.Spec
	schema   *arrow.Schema // the topic's schema, extended by the job's computed columns
	computed *expr.Columns
	broken   map[string]bool // names of the computed columns whose expression is invalid
	lengths  map[string]int  // the length of each column that features read as a vector
	problems []SpecProblem
}

// atProblemLimit reports whether the limit on reported problems has been reached.
func (c *specChecker) atProblemLimit() bool { return len(c.problems) >= expr.MaxProblems }

func (c *specChecker) addProblem(path, remedy, what string, args ...any) {
	if c.atProblemLimit() {
		return
	}
	c.problems = append(c.problems, SpecProblem{Path: path, What: fmt.Sprintf(what, args...), Remedy: remedy})
}

// columnTypeClass returns the class of the named column; ok is false where it does not exist.
func (c *specChecker) columnTypeClass(path, name string) (cl columnTypeClass, ok bool) {
	if c.schema == nil || c.broken[name] || c.atProblemLimit() {
		return classUnknown, true
	}
	i := findColumn(c.schema, name, 0)
	if i >= 0 {
		return columnTypeClassOf(c.schema.Field(i).Type), true
	}
	names := make([]string, c.schema.NumFields())
	for i := range names {
		names[i] = c.schema.Field(i).Name
	}
	c.addProblem(path, suggestName(name, names), "topic %q has no column %q", c.s.Stream.Topic, name)
	return classUnknown, false
}

// suggestName returns the remedy for an unknown name: the closest valid name, or a list of valid names.
func suggestName(name string, valid []string) string {
	if n := tidemill.Nearest(name, valid); n != "" {
		return fmt.Sprintf("did you mean %q?", n)
	}
	const most = 12
	if len(valid) == 0 {
		return ""
	}
	if len(valid) > most {
		return fmt.Sprintf("there are %s and %d more", strings.Join(valid[:most], ", "), len(valid)-most)
	}
	return "there are " + strings.Join(valid, ", ")
}

func (c *specChecker) checkFeatures() {
	s := c.s
	// Submit takes the features of a graph from its file, and reports the inputs that have none.
	if len(s.Features) == 0 && !task.Catalogue.In(s) && s.Architecture.Kind != tidemill.Graph {
		c.addProblem("features", "list at least one, e.g. - {column: price}", "the job has no features")
	}
	roles := make(map[string]modelInputKind, len(s.Features))
	first := make(map[string]int, len(s.Features))
	names := make([]string, 0, len(s.Features))
	for i := range s.Features {
		f := s.Features[i]
		path := fmt.Sprintf("features[%d]", i)
		named := tidemill.FeatureSpec{Name: f.Name, Column: f.Column, Cross: f.Cross}
		SetDefaults(&named)
		name := named.Name
		r := c.feature(path, &f)
		c.checkServedValue(i)
		if name == "" || len(f.Cross) == 1 {
			continue // the problem is already reported, and such a feature has no usable name to check
		}
		if len(name) > maxName || !utf8.ValidString(name) || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' }) {
			c.addProblem(path+".name", fmt.Sprintf("use at most %d bytes of plain text", maxName), "invalid feature name %q", name)
		}
		if j, dup := first[name]; dup {
			c.addProblem(path+".name", "give one of them a name: of its own", "feature %q is already defined, as features[%d]", name, j)
			continue
		}
		first[name], roles[name] = i, r
		names = append(names, name)
	}
	c.checkSharedIDs(roles)
	for i := range s.Features {
		f := &s.Features[i]
		c.checkAttention(fmt.Sprintf("features[%d]", i), f, roles, names)
		for k, part := range f.Cross {
			at := fmt.Sprintf("features[%d].cross[%d]", i, k)
			r, ok := roles[part]
			switch {
			case c.atProblemLimit():
				return
			case !ok:
				c.addProblem(at, suggestName(part, names), "cross of unknown feature %q", part)
			case r == roleCross:
				c.addProblem(at, "name the features that it crosses", "feature %q is a cross itself", part)
			case r == roleDense:
				c.addProblem(at, "bucketize or hash it", "feature %q is a plain number and cannot be crossed", part)
			}
		}
	}
}
