package file

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
)

// # Vowpal Wabbit text
//
// label, importance and tag become columns. The first rows decide how features are mapped:
//
//   - A feature that always has a value, and occurs in at least half of its namespace's rows, becomes a numeric column such as n.price. It
//     is 0 where absent.
//   - Other features become elements of a list column named after the namespace (features for the unnamed one), for use with multi_hot.
//     Values other than 1 go into a parallel list such as user.values.
//
// A namespace's weight multiplies its values.
//
// Rejected:
//   - One list of names and one of values, as for libsvm. Transforms would treat numbers as categories.
//   - A column per feature. A text would need a column per word.
//
// Limits. Examples with several labels (contextual bandits, costs) are refused.

// vwScanner reads Vowpal Wabbit's text format: LABEL [IMPORTANCE [BASE]] ['TAG] |NAMESPACE[:WEIGHT] FEATURE[:VALUE] …
// |….
//
// A feature that always has a value, and occurs in at least half of its namespace's rows, becomes a numeric column. The
// column is named NAMESPACE.FEATURE, or FEATURE in the default namespace. If the feature is absent, its value is 0, as
// in Vowpal Wabbit.
//
// The other features of a namespace form a list of texts in the column NAMESPACE, or "features" for the default
// namespace. If some of them have values, those go in the column NAMESPACE.values.
type vwScanner struct {
	name string
	l    *lineReader
	raw  []byte
	line int

	cols    []columnWithParser
	numbers map[string]int // indexes of the numeric columns, by name
	lists   map[string]int // indexes of the columns with feature lists, by namespace
	values  map[string]int // indexes of the columns with feature values, by namespace
	key     []byte
	seen    map[string]*vwFeatureCount // counts collected by observe, keyed by namespace and feature
	order   []string
	spaces  map[string]int // number of rows in which each namespace occurred
}

// vwFeatureCount counts the occurrences of one feature in the sample.
type vwFeatureCount struct {
	space        string
	valued, rows int // number of the feature's occurrences that have a value, and of all its occurrences
}

const vwNoName = "features"

func (s *vwScanner) begin() error {
	if b, err := s.l.r.Peek(1); len(b) == 0 {
		return err
	}
	return nil
}

func (s *vwScanner) drained() bool { return s.l.r.Buffered() == 0 }

func (s *vwScanner) allFieldsEmpty() bool { return false }

func (s *vwScanner) columns() []string { return nil }

func (s *vwScanner) record() ([]byte, int) { return s.raw, s.line }

func (s *vwScanner) scan() error { return scanNonCommentLine(s.l, &s.raw, &s.line, 0) }

// vwLinePrefix holds the part of a line before the features.
type vwLinePrefix struct {
	label, importance float64
	labelled, weighed bool
	tag               []byte
}

// parse parses the current record and calls f with each feature.
func (s *vwScanner) parse(f func(space, feature []byte, value float64, valued bool, at int) *recordError) (e vwLinePrefix, bad *recordError) {
	bar := bytes.IndexByte(s.raw, '|')
	if bar < 0 {
		return e, &recordError{at: len(s.raw), what: "the line has no | before its features"}
	}
	var v cell
	number := parseFloat(64, parseSettings{})
	for i, w := range bytes.Fields(s.raw[:bar]) {
		at := bytes.Index(s.raw, w)
		switch {
		case w[0] == '\'' || i > 0 && at+len(w) == bar: // a tag begins with a quote or directly precedes the |
			e.tag = bytes.TrimPrefix(w, []byte("'"))
			continue
		case bytes.IndexByte(w, ':') >= 0 || string(w) == "shared":
			return e, &recordError{at: at, what: fmt.Sprintf("label expected, found %s: examples with several labels, or over several lines, are not read", quoteTruncated(w)), remedy: "write one example with one label a line"}
		}
		if what := number(w, &v); what != "" {
			return e, &recordError{at: at, what: "label: " + what}
		}
		switch i {
		case 0:
			e.label, e.labelled = v.f, true
		case 1:
			e.importance, e.weighed = v.f, true
		}
	}
	for at := bar; at < len(s.raw); {
		end := at + 1 + bytes.IndexByte(s.raw[at+1:], '|')
		if end == at {
			end = len(s.raw)
		}
		part := s.raw[at+1 : end]
		space, weight := []byte(nil), 1.0
		i := 0
		if len(part) > 0 && part[0] != ' ' && part[0] != '\t' {
			for i < len(part) && part[i] != ' ' && part[i] != '\t' {
				i++
			}
			space = part[:i]
			if c := bytes.IndexByte(space, ':'); c >= 0 {
				if what := number(space[c+1:], &v); what != "" {
					return e, &recordError{at: at + 2 + c, what: "weight of a namespace: " + what}
				}
				space, weight = space[:c], v.f
			}
		}
		for i < len(part) {
			if part[i] == ' ' || part[i] == '\t' {
				i++
				continue
			}
			from := i
			for i < len(part) && part[i] != ' ' && part[i] != '\t' {
				i++
			}
			feature, value, valued := part[from:i], weight, weight != 1
			if c := bytes.LastIndexByte(feature, ':'); c >= 0 {
				if what := number(feature[c+1:], &v); what != "" {
					return e, &recordError{at: at + 2 + from + c, what: fmt.Sprintf("value of %s: %s", quoteTruncated(feature[:c]), what)}
				}
				feature, value, valued = feature[:c], weight*v.f, true
			}
			if bad = f(space, feature, value, valued, at+1+from); bad != nil {
				return e, bad
			}
		}
		at = end
	}
	return e, nil
}

func (s *vwScanner) observe(in *typeInference) *recordError {
	if s.seen == nil {
		s.seen, s.spaces = map[string]*vwFeatureCount{}, map[string]int{}
	}
	came := map[string]bool{}
	e, bad := s.parse(func(space, feature []byte, _ float64, valued bool, _ int) *recordError {
		if !came[string(space)+"|"] {
			came[string(space)+"|"] = true
			s.spaces[string(space)]++
		}
		name := string(space) + "|" + string(feature)
		c := s.seen[name]
		if c == nil {
			c = &vwFeatureCount{space: string(space)}
			s.seen[name] = c
			s.order = append(s.order, name)
		}
		c.valued += boolToInt(valued)
		c.rows++
		return nil
	})
	if bad != nil {
		return bad
	}
	in.rows++
	in.addTypedValue(in.findOrAddColumn("label"), arrow.PrimitiveTypes.Float64)
	if e.weighed {
		in.addTypedValue(in.findOrAddColumn("importance"), arrow.PrimitiveTypes.Float64)
	}
	if len(e.tag) > 0 {
		in.addTypedValue(in.findOrAddColumn("tag"), arrow.BinaryTypes.String)
	}
	return nil
}

// addFeatureColumns adds the feature columns to the inference. It is called after observe has seen all sample rows.
func (s *vwScanner) addFeatureColumns(in *typeInference) {
	lists := map[string]bool{} // namespaces that need a list column; true if their features have values
	var spaces []string
	for _, name := range s.order {
		c := s.seen[name]
		_, feature, _ := strings.Cut(name, "|")
		if c.valued == c.rows && 2*c.rows >= s.spaces[c.space] && feature != "" {
			in.addTypedValue(in.findOrAddColumn(vwColumnName(c.space, feature)), arrow.PrimitiveTypes.Float64)
			continue
		}
		if _, there := lists[c.space]; !there {
			spaces = append(spaces, c.space)
		}
		lists[c.space] = lists[c.space] || c.valued > 0
	}
	for _, space := range spaces {
		in.addTypedValue(in.findOrAddColumn(vwColumnName(space, "")), arrow.ListOf(arrow.BinaryTypes.String))
		if lists[space] {
			in.addTypedValue(in.findOrAddColumn(vwColumnName(space, "")+".values"), arrow.ListOf(arrow.PrimitiveTypes.Float64))
		}
	}
}

// vwColumnName returns the column name for a feature, or for a namespace's list if feature is "".
func vwColumnName(space, feature string) string {
	switch {
	case feature == "" && space == "":
		return vwNoName
	case feature == "":
		return space
	case space == "":
		return feature
	}
	return space + "." + feature
}

func (s *vwScanner) bind(cols []columnWithParser) error {
	s.cols, s.numbers, s.lists, s.values = cols, map[string]int{}, map[string]int{}, map[string]int{}
	for i, c := range cols {
		list, ok := c.typ.(*arrow.ListType)
		switch {
		case !ok:
			s.numbers[c.name] = i
		case list.Elem().ID() == arrow.STRING:
			s.lists[c.name] = i
		case list.Elem().ID() == arrow.FLOAT64:
			s.values[strings.TrimSuffix(c.name, ".values")] = i
		default:
			return &tidemill.InputError{Place: tidemill.Place{File: s.name}, What: fmt.Sprintf("column %q has type %s, which is not supported for Vowpal Wabbit files", c.name, c.typ), Remedy: "leave its type out"}
		}
	}
	return nil
}

func (s *vwScanner) fill(cells []cell) *recordError {
	for i := range cells {
		cells[i].reset()
		cells[i].null = !slices.Contains([]arrow.Type{arrow.LIST, arrow.FLOAT64}, s.cols[i].typ.ID())
		cells[i].f = 0
	}
	e, bad := s.parse(func(space, feature []byte, value float64, valued bool, at int) *recordError {
		s.key = append(s.key[:0], space...)
		if len(space) > 0 {
			s.key = append(s.key, '.')
		}
		s.key = append(s.key, feature...)
		if i, ok := s.numbers[unsafeString(s.key)]; ok && valued {
			cells[i].f += value
			return nil
		}
		if len(space) == 0 {
			space = []byte(vwNoName)
		}
		i, ok := s.lists[unsafeString(space)]
		if !ok {
			return &recordError{at: at, what: fmt.Sprintf("feature %s has no column", quoteTruncated(s.key)), remedy: "include rows with this namespace near the beginning of the file"}
		}
		cells[i].texts = append(cells[i].texts, feature)
		if k, ok := s.values[unsafeString(space)]; ok {
			cells[k].floats = append(cells[k].floats, value)
		} else if value != 1 {
			return &recordError{at: at, what: fmt.Sprintf("feature %s has a value, but this namespace's features had none in the first rows", quoteTruncated(s.key)), remedy: "include features with values near the beginning of the file"}
		}
		return nil
	})
	if bad != nil {
		return bad
	}
	set := func(name string, is bool, c cell) {
		if i, ok := s.numbers[name]; ok {
			cells[i].null, cells[i].f, cells[i].s = !is, c.f, c.s
		}
	}
	set("label", e.labelled, cell{f: e.label})
	if !e.weighed {
		e.importance = 1
	}
	set("importance", true, cell{f: e.importance})
	set("tag", len(e.tag) > 0, cell{s: e.tag})
	return nil
}
