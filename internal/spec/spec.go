package spec

import (
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/windowed"
)

// Document is a spec with where each of its parts stands in the file.
type Document struct {
	Spec    *tidemill.Spec // checked, with all defaults filled in
	File    string
	places  map[string]tidemill.Place
	texts   map[string]string // expressions as they stand in one line, with their quotes
	written *tidemill.Spec    // what the file says, without defaults
	// said is the spec without defaults, of a document that leaves its features open; nil otherwise.
	said *tidemill.Spec
}

// Open reports whether the spec names no features, so that they are to be chosen from the data: with Fill.
func (d *Document) Open() bool { return d.said != nil }

// Change changes what the file says, from outside it.
func (d *Document) Change(f func(s *tidemill.Spec)) {
	f(d.Spec)
	for _, s := range []*tidemill.Spec{d.said, d.written} {
		if s != nil {
			f(s)
		}
	}
}

// By has the file mean what it does by the rules of another job, unless it names its own.
func (d *Document) By(rules int) {
	if d.written == nil || d.Says("rules") || d.Spec.Rules == rules || d.Open() {
		return
	}
	s := clone(d.written)
	s.Rules = rules
	complete(s)
	d.Spec = s
}

// Within lowers the file's rules to an older edition, unless it names its own.
func (d *Document) Within(rules int) {
	if d.written == nil || d.Says("rules") || d.Spec.Rules <= rules {
		return
	}
	d.written.Rules = rules
	if d.said != nil {
		d.said.Rules = rules
	}
	s := clone(d.written)
	complete(s)
	d.Spec = s
}

// Label has the file say that of its label. What else follows from that changes, too; what was set since the file was read stays,
// and so does the label's delay.
func (d *Document) Label(l tidemill.LabelSpec) {
	l.Delay = d.Spec.Label.Delay
	if reflect.DeepEqual(d.Spec.Label, l) {
		return
	}
	if d.written == nil {
		d.Spec.Label = l
		return
	}
	before := clone(d.written)
	complete(before)
	d.written.Label = l
	after := clone(d.written)
	complete(after)
	was, is, out := reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem(), reflect.ValueOf(d.Spec).Elem()
	for i := range is.NumField() {
		if !reflect.DeepEqual(was.Field(i).Interface(), is.Field(i).Interface()) {
			out.Field(i).Set(is.Field(i))
		}
	}
}

// Fill has an open spec completed: choose changes what the file says, before defaults and checks. The error is like Parse's, or
// choose's.
func (d *Document) Fill(choose func(s *tidemill.Spec) error) error {
	s := clone(d.said)
	if err := choose(s); err != nil {
		return err
	}
	complete(s)
	d.Spec, d.said = s, nil
	return d.Check(nil)
}

// open reports whether s leaves its features to be chosen. A graph has its own.
func open(s *tidemill.Spec) bool { return s.Features == nil && s.Architecture.Kind != tidemill.Graph }

// left reports whether p is a problem of what is still to be chosen in s, which is open.
func left(s *tidemill.Spec, p problem) bool {
	if k := s.Architecture.Kind; p.Path == "architecture.kind" && k != "" && !slices.Contains(kinds, k) {
		return false
	}
	return slices.Contains([]string{"features", "architecture.kind", "label", "label.classes", "label.max_classes"}, p.Path)
}

// Parse reads one YAML document. The error joins one *tidemill.InputError per problem, in the
// order of the file; each wraps tidemill.ErrInvalid. file only names the place of problems.
func Parse(data []byte, file string) (*Document, error) {
	if len(data) > MaxBytes {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: file}, What: "the spec is larger than 1 MiB", Remedy: "learn long vocabularies with learn_rows"}
	}
	root, err := parseYAML(data, file)
	if err != nil {
		return nil, err
	}
	doc := &Document{Spec: &tidemill.Spec{}, File: file, places: map[string]tidemill.Place{"": {File: file, Line: 1, Column: 1}}}
	d := decoder{doc: doc, left: allowanceOf(len(data)), raw: map[string]bool{}}
	if d.spec(root); d.stopped() {
		return nil, joined(d.errs)
	}
	problems := append(zeros(doc), scores(doc)...)
	if p := tooCostly(doc.Spec, len(data)); p != nil {
		return nil, joined(append(d.errs, doc.locate(*p)))
	}
	if !doc.Says("rules") {
		doc.Spec.Rules = tidemill.RulesNow
	}
	doc.written = clone(doc.Spec)
	if open(doc.Spec) {
		doc.said = clone(doc.Spec)
	}
	complete(doc.Spec)
	problems = append(problems, check(doc.Spec, nil)...)
	for _, p := range problems {
		if !d.stopped() && !d.failedAt(p.Path) && !(doc.Open() && left(doc.Spec, p)) {
			d.errs = append(d.errs, doc.locate(p))
		}
	}
	if len(d.errs) > 0 {
		return nil, joined(d.errs)
	}
	return doc, nil
}

// Check checks the spec against the schema of its topic: that the columns exist and have
// types that their transforms can take. What only the schema tells is filled in: numbers are standardized. The error is
// like Parse's.
func (d *Document) Check(schema *arrow.Schema) error {
	var errs []*tidemill.InputError
	feature.Complete(d.Spec, windowed.Extend(d.Spec, schema))
	for _, p := range check(d.Spec, schema) {
		errs = append(errs, d.locate(p))
	}
	return joined(errs)
}

// Place returns where the part of the spec at path stands, e.g. "features[2].clip". For a
// part that the file leaves out it is the place of the nearest part around it.
func (d *Document) Place(path string) tidemill.Place {
	for {
		if at, ok := d.places[path]; ok {
			return at
		}
		path = parent(path)
	}
}

// Says reports whether the file itself has a part at path; defaults are not in the file.
func (d *Document) Says(path string) bool {
	_, ok := d.places[path]
	return ok
}

// parent cuts the last key or index off path.
func parent(path string) string {
	return path[:max(strings.LastIndexByte(path, '.'), strings.LastIndexByte(path, '['), 0)]
}

func (d *Document) locate(p problem) *tidemill.InputError {
	at := d.Place(p.Path)
	if raw := d.texts[p.Path]; raw != "" && p.Line == 1 && at.Column > 0 {
		at.Column += written(raw, p.Column-1)
	}
	return &tidemill.InputError{Place: at, What: p.What, Remedy: p.Remedy}
}

// written returns how many letters stand before letter n of a text, as it is written in YAML.
func written(raw string, n int) int {
	letters := []rune(raw)
	quote := letters[0]
	if quote != '"' && quote != '\'' {
		return n
	}
	at := 1
	for ; n > 0 && at < len(letters); n-- {
		if letters[at] == '\\' && quote == '"' || letters[at] == quote {
			at++
		}
		at++
	}
	return at
}

// Columns compiles the columns that the job computes of each row of a topic. The error is like Parse's.
func (d *Document) Columns(schema *arrow.Schema) (*expr.Columns, error) {
	var errs []*tidemill.InputError
	for _, p := range expr.Problems(d.Spec, schema) {
		errs = append(errs, d.locate(problem{Path: p.Path, What: p.What, Remedy: p.Remedy, Line: p.Line, Column: p.Column}))
	}
	if errs != nil {
		return nil, joined(errs)
	}
	return expr.Of(d.Spec, schema)
}

// Check checks a spec that has no file, with or without (nil) the schema of its topic. Zero
// fields stand for their defaults, by the rules that s has; s is not changed. The error joins one
// *tidemill.InputError per problem, which names the part of the spec.
func Check(s *tidemill.Spec, schema *arrow.Schema) error {
	s = clone(s)
	complete(s)
	var errs []*tidemill.InputError
	for _, p := range check(s, schema) {
		errs = append(errs, &tidemill.InputError{What: p.Path + ": " + p.What, Remedy: p.Remedy})
	}
	return joined(errs)
}

// joined returns errs in the order of their places as one error, or nil. Beyond expr.MaxProblems it says that there may be more.
func joined(errs []*tidemill.InputError) error {
	slices.SortStableFunc(errs, func(a, b *tidemill.InputError) int {
		if a.Place.Line != b.Place.Line {
			return a.Place.Line - b.Place.Line
		}
		return a.Place.Column - b.Place.Column
	})
	var list []error
	for _, e := range errs[:min(len(errs), expr.MaxProblems)] {
		list = append(list, e)
	}
	if len(list) == expr.MaxProblems {
		list = append(list, tidemill.Invalid("the check stopped after %d problems", "correct these and try again", len(list)))
	}
	return errors.Join(list...)
}
