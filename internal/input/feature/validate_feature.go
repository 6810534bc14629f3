package feature

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/zone"
)

func isFinite(x float64) bool { return !math.IsNaN(x) && !math.IsInf(x, 0) }

// feature validates one feature's settings, and checks that they suit its column. It returns the kind of model input
// that the feature becomes.
func (c *specChecker) feature(path string, f *tidemill.FeatureSpec) modelInputKind {
	if f.Cross != nil {
		c.checkCross(path, f)
		return roleCross
	}
	cl := classUnknown
	known := false
	if f.Column == "" {
		c.addProblem(path+".column", "add column: or cross:", "the feature names no column")
	} else {
		cl, known = c.columnTypeClass(path+".column", f.Column)
		if !f.Target {
			c.checkReadsNoLabel(path+".column", f.Column)
		}
	}
	r := modelInputKindOf(f, cl)
	if c.widened && r == roleMulti && cl == classVector { // a whole float has the id of its integer
		cl = classList
	}
	if f.Hash != nil && f.Vocabulary != nil {
		c.addProblem(path+".vocabulary", "keep one of them", "hash and vocabulary exclude each other")
	}
	if r == roleCategory || r == roleMulti {
		number := func(key string, set bool) {
			if set {
				c.addProblem(path+"."+key, "keep either the numeric or the categorical transforms", "%s has no meaning for categories", key)
			}
		}
		number("impute", f.Impute != nil)
		for _, s := range fixedTransforms() {
			number(s.key, s.describe(f) != "")
		}
		number("standardize", f.Standardize != nil)
		number("raw", f.Raw)
		number("bucketize", f.Bucketize != nil)
	}
	c.checkNumeric(path, f)
	c.checkCategorical(path, f, cl)
	c.checkTimePart(path, f, cl)
	if f.Length != 0 || cl == classVector {
		c.checkVector(path, f, r, cl)
		return r
	}
	if !known || cl == classUnknown {
		return r
	}
	switch {
	case cl == classOther:
		c.addProblem(path+".column", "convert it when producing", "column %q has type %s, which no transform takes", f.Column, c.schema.Field(findColumn(c.schema, f.Column, 0)).Type)
	case r == roleMulti && cl != classList && cl != classText:
		c.addProblem(path+".multi_hot", "use hash: {}", "column %q is %s, multi_hot needs a list or text", f.Column, cl)
	case r != roleMulti && cl == classList:
		remedy := "add multi_hot: {}"
		if isNumericList(c.schema.Field(findColumn(c.schema, f.Column, 0)).Type) {
			remedy += " if it holds ids, or length: N if it is a vector"
		}
		c.addProblem(path+".column", remedy, "column %q is a list", f.Column)
	case (r == roleDense || r == roleBucket) && cl == classText:
		c.addProblem(path+".column", "use hash: {} or vocabulary: {…}", "column %q is text and has no numeric transforms", f.Column)
	}
	return r
}

// checkReadsNoLabel reports a feature's column if it is one of the job's labels, or is computed from one.
func (c *specChecker) checkReadsNoLabel(path, column string) {
	for _, label := range c.s.LabelColumns() {
		if column == label {
			c.addProblem(path, "leave it out: it is not known when predicting", "column %q is the label", column)
			return
		}
		if c.isComputedFromLabel(column, label) {
			c.addProblem(path, "leave it out: the label is not known when predicting", "column %q is computed from %q, the label", column, label)
			return
		}
	}
}

func (c *specChecker) checkCross(path string, f *tidemill.FeatureSpec) {
	if len(f.Cross) < 2 {
		c.addProblem(path+".cross", "name two features or more", "a cross needs at least two features")
	}
	if len(f.Cross) > 8 {
		c.addProblem(path+".cross", "name eight features or fewer", "a cross of %d features is too large", len(f.Cross))
	}
	if f.Column != "" {
		c.addProblem(path+".column", "keep one of them", "column and cross exclude each other")
	}
	if f.Impute != nil || HasFixedTransforms(f) || f.Standardize != nil || f.Bucketize != nil || f.Hash != nil || f.Vocabulary != nil || f.MultiHot != nil || f.Part != "" || f.Length != 0 {
		c.addProblem(path, "transform the features that it crosses", "a cross takes no transforms of its own")
	}
	seen := map[string]bool{}
	for k, part := range f.Cross {
		if seen[part] {
			c.addProblem(fmt.Sprintf("%s.cross[%d]", path, k), "name each once", "feature %q is crossed with itself", part)
		}
		seen[part] = true
	}
}

// checkTimePart validates a feature's settings "part" and "zone", which extract a part of a time, such as the hour, in a time
// zone.
func (c *specChecker) checkTimePart(path string, f *tidemill.FeatureSpec, cl columnTypeClass) {
	at, parts := path+".part", []string{tidemill.PartHour, tidemill.PartWeekday, tidemill.PartWeek, tidemill.PartMonth}
	if task.ValueCounts.In(c.s) {
		parts = append(parts, tidemill.PartHalfHour)
	}
	switch {
	case f.Part == "" && f.Zone != "":
		c.addProblem(path+".zone", "add part: hour or part: weekday", "a zone has no meaning without a part of a time")
	case f.Part == "":
	case !slices.Contains(parts, f.Part):
		c.addProblem(at, suggestName(f.Part, parts), "unknown part of a time %q", f.Part)
	case f.Hash != nil || f.Vocabulary != nil || f.MultiHot != nil:
		c.addProblem(at, "keep one of them", "part excludes hash, vocabulary and multi_hot")
	case cl != classUnknown && cl != classTime && !cl.isNumeric() && cl != classText:
		c.addProblem(at, "use a timestamp, a date, a Unix time or text such as 2006-01-02T15:04:05Z", "column %q is %s and has no %s", f.Column, cl, f.Part)
	}
	if _, err := zone.New(f.Zone); err != nil {
		c.addZoneError(path+".zone", err)
	}
}

func (c *specChecker) checkNumeric(path string, f *tidemill.FeatureSpec) {
	if f.Impute != nil && !(math.Abs(*f.Impute) <= math.MaxFloat32) {
		c.addProblem(path+".impute", "", "impute must be a finite 32-bit number")
	}
	for _, s := range fixedTransforms() {
		if what, remedy := s.check(f); what != "" {
			c.addProblem(path+"."+s.key, remedy, "%s", what)
		}
	}
	if f.Raw && f.Standardize != nil {
		c.addProblem(path+".raw", "keep one of them", "a number cannot be both raw and standardized")
	}
	if f.Raw && f.Bucketize != nil {
		c.addProblem(path+".raw", "leave it out", "raw has no meaning for buckets")
	}
	if f.Bucketize != nil {
		c.checkBucketize(path+".bucketize", f)
	}
}

func (c *specChecker) checkBucketize(path string, f *tidemill.FeatureSpec) {
	b := f.Bucketize
	set := 0
	for _, on := range []bool{b.Edges != nil, b.Geometric != nil, b.Uniform != nil, b.Quantiles != 0} {
		if on {
			set++
		}
	}
	if set != 1 {
		c.addProblem(path, "give one of edges, geometric, uniform, quantiles", "bucketize needs exactly one way to find its edges, not %d", set)
	}
	if b.Edges != nil {
		if len(b.Edges) == 0 || len(b.Edges) > maxEdges {
			c.addProblem(path+".edges", "", "edges needs 1 to %d numbers, not %d", maxEdges, len(b.Edges))
		}
		for i, e := range b.Edges {
			if !isFinite(e) {
				c.addProblem(fmt.Sprintf("%s.edges[%d]", path, i), "", "an edge must be a finite number")
			} else if i > 0 && e <= b.Edges[i-1] {
				c.addProblem(fmt.Sprintf("%s.edges[%d]", path, i), "list edges in increasing order", "edge %s is not above the one before, %s", numtext.Exact(e), numtext.Exact(b.Edges[i-1]))
			}
		}
	}
	c.checkBucketEdgeRange(path+".geometric", b.Geometric, true)
	c.checkBucketEdgeRange(path+".uniform", b.Uniform, false)
	if b.Quantiles != 0 {
		if b.Quantiles < 2 || b.Quantiles > maxEdges {
			c.addProblem(path+".quantiles", "", "quantiles must be 2 to %d buckets, not %d", maxEdges, b.Quantiles)
		}
		if f.Standardize != nil {
			c.addProblem(path[:len(path)-len("bucketize")]+"standardize", "leave it out", "standardizing does not change quantile buckets")
		}
		if b.LearnRows < 0 || b.LearnRows > maxLearnRows {
			c.addProblem(path+".learn_rows", "", "learn_rows must be 1 to %d, not %d", maxLearnRows, b.LearnRows)
		} else if b.LearnRows != 0 && b.LearnRows < b.Quantiles {
			c.addProblem(path+".learn_rows", "learn from at least one row per bucket", "%d rows are too few to learn %d buckets", b.LearnRows, b.Quantiles)
		}
	} else if b.LearnRows != 0 {
		c.addProblem(path+".learn_rows", "leave it out, or use quantiles", "learn_rows has no meaning where edges are given")
	}
}

// checkBucketEdgeRange checks a range of bucket edges, which is written as [first, last, number of edges].
func (c *specChecker) checkBucketEdgeRange(path string, r []float64, geometric bool) {
	if r == nil {
		return
	}
	if len(r) != 3 {
		c.addProblem(path, "write [first, last, number of edges]", "it takes three numbers, not %d", len(r))
		return
	}
	if !isFinite(r[0]) || !isFinite(r[1]) {
		c.addProblem(path, "", "edges must be finite numbers")
		return
	}
	if geometric && r[0] <= 0 {
		c.addProblem(path+"[0]", "use uniform or edges, or log1p before uniform", "the first of geometric edges must be above 0, not %s", numtext.Exact(r[0]))
		return
	}
	if r[0] >= r[1] {
		c.addProblem(path+"[1]", "", "last edge %s is not above the first, %s", numtext.Exact(r[1]), numtext.Exact(r[0]))
		return
	}
	if r[2] != math.Trunc(r[2]) || r[2] < 2 || r[2] > maxEdges {
		c.addProblem(path+"[2]", "", "the number of edges must be a whole number from 2 to %d, not %s", maxEdges, numtext.Exact(r[2]))
		return
	}
	b := tidemill.Bucketize{Uniform: r}
	if geometric {
		b = tidemill.Bucketize{Geometric: r}
	}
	edges := specifiedBucketEdges(&b)
	for i := 1; i < len(edges); i++ {
		if !(edges[i] > edges[i-1]) {
			c.addProblem(path+"[2]", "use fewer", "%d edges between %s and %s are too close to tell apart", len(edges), numtext.Exact(r[0]), numtext.Exact(r[1]))
			return
		}
	}
}

func (c *specChecker) checkCategorical(path string, f *tidemill.FeatureSpec, cl columnTypeClass) {
	if v := f.Vocabulary; v != nil {
		at := path + ".vocabulary"
		switch {
		case len(v.Values) > 0 && v.LearnRows != 0:
			c.addProblem(at, "keep one of them", "values and learn_rows exclude each other")
		case len(v.Values) == 0 && v.LearnRows == 0:
			c.addProblem(at, "give values: [...] or learn_rows:", "the vocabulary has no values and learns none")
		}
		if v.LearnRows < 0 || v.LearnRows > maxLearnRows {
			c.addProblem(at+".learn_rows", "", "learn_rows must be 1 to %d, not %d", maxLearnRows, v.LearnRows)
		}
		if v.MaxSize < 0 || v.MaxSize > maxLearnRows {
			c.addProblem(at+".max_size", "", "max_size must be 1 to %d, not %d", maxLearnRows, v.MaxSize)
		} else if v.MaxSize > 0 && v.LearnRows == 0 {
			c.addProblem(at+".max_size", "leave it out, or use learn_rows", "max_size has no meaning where values are given")
		}
		seen := make(map[string]bool, len(v.Values))
		for i, s := range v.Values {
			if seen[s] {
				c.addProblem(fmt.Sprintf("%s.values[%d]", at, i), "keep one of them", "value %q is listed twice", s)
			}
			seen[s] = true
			if cl.isNumeric() || cl == classBool || cl == classTime {
				if _, ok := canonicalLabelBits(s, cl); !ok {
					c.addProblem(fmt.Sprintf("%s.values[%d]", at, i), "", "%q can never occur in column %q, which is %s", s, f.Column, cl)
				}
			}
		}
	}
	if m := f.MultiHot; m != nil && (m.Max < 0 || m.Max > maxMultiHot) {
		c.addProblem(path+".multi_hot.max", "", "max must be 1 to %d entries, not %d", maxMultiHot, m.Max)
	}
	switch m := f.MultiHot; {
	case m == nil || (m.KeepLast == nil && m.PadFront == nil && m.Reverse == nil && !m.StripPunctuation && !m.WordPiece):
	case c.s.Architecture.Kind != tidemill.Graph:
		c.addProblem(path+".multi_hot", "leave them out", "keep_last, pad_front, reverse, strip_punctuation and wordpiece apply only to a list that a graph reads")
	case m.Words && m.KeepLast != nil && *m.KeepLast:
		c.addProblem(path+".multi_hot.words", "use strip_punctuation instead", "words cannot be combined with keep_last")
	case m.StripPunctuation && cmp.Or(m.Separator, " ") != " ":
		c.addProblem(path+".multi_hot.separator", "leave it out", "strip_punctuation splits a text at white space")
	}
	if m := f.MultiHot; m != nil && m.Padding != "" && c.s.Architecture.Kind != tidemill.Graph {
		c.addProblem(path+".multi_hot.padding", "leave it out, and remove the padding from the lists", "only a graph reads lists with padding")
	}
}
