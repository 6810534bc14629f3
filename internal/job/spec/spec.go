package spec

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// Document is a spec together with the file position of each of its parts.
type Document struct {
	Spec *tidemill.Spec // the checked spec, with all defaults filled in
	File string
	// IsStatement is true if the file was translated from SQL.
	IsStatement bool

	places  map[string]tidemill.Place
	texts   map[string]string // source text of one-line expressions, including their quotes, keyed by path
	written *tidemill.Spec    // the spec as written in the file, without defaults
	// pending is the spec without defaults while its features have yet to be inferred. Otherwise it is nil.
	pending *tidemill.Spec
}

// Open reports whether the spec names no features, so that Fill must choose them from the data.
func (d *Document) Open() bool { return d.pending != nil }

// Clone returns a copy of the document that can be changed and filled separately.
func (d *Document) Clone() *Document {
	c := *d
	for _, s := range []**tidemill.Spec{&c.Spec, &c.pending, &c.written} {
		if *s != nil {
			*s = cloneSpec(*s)
			(*s).Columns = slices.Clone((*s).Columns)
		}
	}
	return &c
}

// Change applies f to the spec, as if the file had contained the change.
func (d *Document) Change(f func(s *tidemill.Spec)) {
	f(d.Spec)
	for _, s := range []*tidemill.Spec{d.pending, d.written} {
		if s != nil {
			f(s)
		}
	}
}

// Amend applies f to the spec as written, and fills in the defaults again. It keeps only the settings made by the
// file, Change and Label. If f fails, Amend returns the error and changes nothing.
func (d *Document) Amend(f func(s *tidemill.Spec) error) error {
	written := cloneSpec(cmp.Or(d.written, d.Spec))
	if err := f(written); err != nil {
		return err
	}
	d.written, d.Spec = written, cloneSpec(written)
	ApplyDefaults(d.Spec)
	return nil
}

// Label replaces the label spec as if the file had contained l, and updates the defaults that depend on it. It keeps
// the label's delay, and other settings made since the file was read.
func (d *Document) Label(l tidemill.LabelSpec) {
	l.Delay = d.Spec.Label.Delay
	if reflect.DeepEqual(d.Spec.Label, l) {
		return
	}
	if d.written == nil {
		d.Spec.Label = l
		return
	}
	before := cloneSpec(d.written)
	ApplyDefaults(before)
	d.written.Label = l
	after := cloneSpec(d.written)
	ApplyDefaults(after)
	was, is, out := reflect.ValueOf(before).Elem(), reflect.ValueOf(after).Elem(), reflect.ValueOf(d.Spec).Elem()
	for i := range is.NumField() {
		if !reflect.DeepEqual(was.Field(i).Interface(), is.Field(i).Interface()) {
			out.Field(i).Set(is.Field(i))
		}
	}
}

// Fill completes a spec that names no features, or that has no label. It calls choose on the spec as written, then fills in the defaults and
// checks the result. It returns the error of choose, or an error like that of Parse.
func (d *Document) Fill(choose func(s *tidemill.Spec) error) error {
	s := cloneSpec(cmp.Or(d.pending, d.written))
	if err := choose(s); err != nil {
		return err
	}
	ApplyDefaults(s)
	d.Spec, d.pending = s, nil
	return d.Check(nil)
}

// needsInferredFeatures reports whether the features of s must be inferred. A graph defines its own inputs.
func needsInferredFeatures(s *tidemill.Spec) bool {
	return s.Features == nil && s.Architecture.Kind != tidemill.Graph
}

// isResolvedByInference reports whether p concerns a setting that Fill will choose. s must be a spec without features.
func isResolvedByInference(s *tidemill.Spec, p problem) bool {
	if k := s.Architecture.Kind; p.Path == "architecture.kind" && k != "" && !slices.Contains(kinds, k) {
		return false
	}
	return slices.Contains([]string{"features", "architecture.kind", "label", "label.classes", "label.max_classes"}, p.Path)
}

// Parse reads one YAML document. The error joins one *tidemill.InputError per problem, in file order, and each wraps
// tidemill.ErrInvalid. file is used only in error positions.
func Parse(data []byte, file string) (*Document, error) {
	return ParseAndChange(data, file, func(*tidemill.Spec) {})
}

// ParseAndChange is like Parse, and calls change before it checks the spec. It is for settings that no key can express.
func ParseAndChange(data []byte, file string, change func(*tidemill.Spec)) (*Document, error) {
	if len(data) > MaxBytes {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: file}, What: "the spec is larger than 1 MiB", Remedy: "learn long vocabularies with learn_rows"}
	}
	root, err := parseYAML(data, file)
	if err != nil {
		return nil, err
	}
	doc := &Document{Spec: &tidemill.Spec{}, File: file, places: map[string]tidemill.Place{"": {File: file, Line: 1, Column: 1}}}
	d := decoder{doc: doc, left: newAliasBudget(len(data)), raw: map[string]bool{}}
	d.spec(root)
	if d.hasStoppedEarly() {
		return nil, joinSortedErrors(d.errs)
	}
	problems := append(reportExplicitZeros(doc), scoreKeysToExpressions(doc)...)
	change(doc.Spec)
	if p := cmp.Or(findLongList(doc.Spec), limitFeatureValidationCost(doc.Spec, len(data))); p != nil {
		return nil, joinSortedErrors(append(d.errs, doc.toInputError(*p)))
	}
	separateWindowsFromLabelAndTime(doc.Spec)
	if SeriesImplyRegression(doc.Spec) { // small counts would otherwise be taken for classes
		setTextIfEmpty(&doc.Spec.Label.Type, tidemill.Regression)
	}
	doc.written = cloneSpec(doc.Spec)
	if needsInferredFeatures(doc.Spec) {
		doc.pending = cloneSpec(doc.Spec)
	}
	ApplyDefaults(doc.Spec)
	problems = append(problems, findProblems(doc.Spec, nil)...)
	for _, p := range problems {
		if !d.hasStoppedEarly() && !d.hasProblemAlongPath(p.Path) && !(doc.Open() && isResolvedByInference(doc.Spec, p)) {
			d.errs = append(d.errs, doc.toInputError(p))
		}
	}
	if len(d.errs) > 0 {
		return nil, joinSortedErrors(d.errs)
	}
	return doc, nil
}

// Check checks the spec against the schema of its topic: the columns must exist and have types that their transforms
// accept. It also fills in the defaults that depend on the schema, such as standardizing numbers. The error is like
// that of Parse.
func (d *Document) Check(schema *arrow.Schema) error {
	var errs []*tidemill.InputError
	feature.SetDefaultsByColumnType(d.Spec, windowed.ExtendSchema(d.Spec, schema))
	for _, p := range findProblems(d.Spec, schema) {
		errs = append(errs, d.toInputError(p))
	}
	return joinSortedErrors(errs)
}

// CheckColumns checks only that the columns of the features exist, and have types that their transforms accept. The error
// is like that of Parse.
func (d *Document) CheckColumns(schema *arrow.Schema) error {
	var errs []*tidemill.InputError
	for _, p := range feature.FindSpecProblems(d.Spec, windowed.ExtendSchema(d.Spec, schema)) {
		errs = append(errs, d.toInputError(p))
	}
	return joinSortedErrors(errs)
}

// Place returns the file position of the part of the spec at path, such as "features[2].clip". If the file omits that
// part, Place returns the position of the nearest enclosing part.
func (d *Document) Place(path string) tidemill.Place {
	for {
		if at, ok := d.places[path]; ok {
			return at
		}
		path = parentPath(path)
	}
}

// Says reports whether the file explicitly sets the key at path. Defaults do not count.
func (d *Document) Says(path string) bool {
	_, ok := d.places[path]
	return ok
}

// parentPath cuts the last key or index off path.
func parentPath(path string) string {
	return path[:max(strings.LastIndexByte(path, '.'), strings.LastIndexByte(path, '['), 0)]
}

func (d *Document) toInputError(p problem) *tidemill.InputError {
	at := d.Place(p.Path)
	if raw := d.texts[p.Path]; raw != "" && p.Line == 1 && at.Column > 0 {
		at.Column += indexInRawYAML(raw, p.Column-1)
	}
	return &tidemill.InputError{Place: at, What: p.What, Remedy: p.Remedy}
}

// indexInRawYAML converts character index n in a string to the index in raw, its YAML source with quotes and escapes.
func indexInRawYAML(raw string, n int) int {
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

// Columns compiles the job's computed columns for a topic's schema. The error is like that of Parse.
func (d *Document) Columns(schema *arrow.Schema) (*expr.Columns, error) {
	var errs []*tidemill.InputError
	schema = windowed.ExtendSchema(d.Spec, schema)
	for _, p := range expr.Problems(d.Spec, schema) {
		errs = append(errs, d.toInputError(problem{Path: p.Path, What: p.What, Remedy: p.Remedy, Line: p.Line, Column: p.Column}))
	}
	if errs != nil {
		return nil, joinSortedErrors(errs)
	}
	return expr.CompileSpec(d.Spec, schema)
}

// Check checks a spec that has no file. schema is the schema of its topic, and may be nil. Zero fields stand for the
// defaults; s is not changed. The error joins one *tidemill.InputError per problem, each
// naming the part of the spec.
func Check(s *tidemill.Spec, schema *arrow.Schema) error {
	s = cloneSpec(s)
	ApplyDefaults(s)
	var errs []*tidemill.InputError
	for _, p := range findProblems(s, schema) {
		errs = append(errs, &tidemill.InputError{What: p.Path + ": " + p.What, Remedy: p.Remedy})
	}
	return joinSortedErrors(errs)
}

// joinSortedErrors sorts errs by position and joins them into one error, or returns nil if there are none. At expr.MaxProblems
// errors it adds a note that the check stopped.
func joinSortedErrors(errs []*tidemill.InputError) error {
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

// ErrorAt gives an input error that has no place the place of a key.
func (d *Document) ErrorAt(path string, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) && in.Place == (tidemill.Place{}) {
		e := *in
		e.Place = d.Place(path)
		return &e
	}
	return err
}
