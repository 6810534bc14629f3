package spec

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/text/timetext"
	"github.com/tidemill/tidemill/ps/optim"
)

// decoder fills a Spec from YAML nodes, using the yaml tags. It records the position of every value, and continues
// after a problem.
type decoder struct {
	doc     *Document
	errs    []*tidemill.InputError
	failed  []string // paths whose value could not be read
	anchors map[string]ast.Node
	left    aliasBudget
	raw     map[string]bool // paths at which the file has standardize: false
}

var (
	typeDuration  = reflect.TypeFor[time.Duration]()
	typeInterval  = reflect.TypeFor[tidemill.Interval]()
	typeDelay     = reflect.TypeFor[tidemill.Delay]()
	typeOneIn     = reflect.TypeFor[tidemill.OneIn]()
	typeBudget    = reflect.TypeFor[tidemill.BadBudget]()
	typeOptimizer = reflect.TypeFor[tidemill.OptimizerChoice]()
	typeTables    = reflect.TypeFor[map[string]tidemill.OptimizerChoice]()
	typeChoices   = reflect.TypeFor[map[string]tidemill.TableChoice]()
	// In YAML, a value of these struct types may also be written as just true or false.
	typeStandardize = reflect.TypeFor[*tidemill.Standardize]()
	typeGate        = reflect.TypeFor[tidemill.GateSpec]()
)

func (d *decoder) spec(root ast.Node) {
	if isNull(root) {
		d.fail("", d.doc.Place(""), "the file is empty", "start with model: NAME")
		return
	}
	d.decodeValue("", root, reflect.ValueOf(d.doc.Spec).Elem())
}

// fail records a problem and suppresses later problems at path.
func (d *decoder) fail(path string, at tidemill.Place, what, remedy string) {
	d.errs = append(d.errs, &tidemill.InputError{Place: at, What: what, Remedy: remedy})
	d.failed = append(d.failed, path)
}

// hasStoppedEarly reports whether reading has ended early, because of too many problems or aliases.
func (d *decoder) hasStoppedEarly() bool {
	return d.left.isExhausted() || len(d.errs) >= expr.MaxProblems
}

// chargeAliasBudget counts the value n against the file's expansion limit, and reports whether decoding may continue.
func (d *decoder) chargeAliasBudget(path string, n ast.Node) bool {
	s, _ := scalarOf(n)
	d.left.nodes--
	d.left.text -= len(s.text)
	if strings.HasPrefix(path, "columns[") {
		d.left.columns -= len(s.text)
	}
	if d.left.isExhausted() {
		d.fail("", d.doc.Place(path), "aliases expand without end", "use fewer aliases of long lists and texts")
	}
	return !d.hasStoppedEarly()
}

// hasProblemAlongPath reports whether decoding failed at path, below it or above it. A further problem there would only be noise.
func (d *decoder) hasProblemAlongPath(path string) bool {
	for _, f := range d.failed {
		if isWithinPath(path, f) || isWithinPath(f, path) {
			return true
		}
	}
	return false
}

// isWithinPath reports whether path equals outer or lies below it.
func isWithinPath(path, outer string) bool {
	rest, ok := strings.CutPrefix(path, outer)
	return ok && (rest == "" || outer == "" || rest[0] == '.' || rest[0] == '[')
}

func (d *decoder) positionOf(n ast.Node) tidemill.Place {
	return tokenPosition(n.GetToken(), d.doc.File)
}

// failWrongType records the problem that the YAML value at path has the wrong type.
func (d *decoder) failWrongType(path string, n ast.Node, want, remedy string) {
	d.fail(path, d.doc.Place(path), fmt.Sprintf("%s must be %s, not %s", keyDisplayName(path), want, describeNodeKind(n)), remedy)
}

// keyDisplayName returns the text by which an error message refers to the key at path.
func keyDisplayName(path string) string {
	if path == "" {
		return "the spec"
	}
	return path
}

// resolveAliases follows anchors, aliases and tags. ok is false if it has reported a problem.
func (d *decoder) resolveAliases(path string, n ast.Node) (out ast.Node, ok bool) {
	for range maxDepth {
		switch t := n.(type) {
		case *ast.AnchorNode:
			if d.anchors == nil {
				d.anchors = make(map[string]ast.Node)
			}
			if s, named := scalarOf(t.Name); named {
				d.anchors[s.text] = t.Value
			}
			n = t.Value
		case *ast.AliasNode:
			s, _ := scalarOf(t.Value)
			target, known := d.anchors[s.text]
			if !known {
				d.fail(path, d.positionOf(t), fmt.Sprintf("unknown alias *%s", s.text), "define the anchor above it")
				return nil, false
			}
			n = target
		case *ast.TagNode:
			n = t.Value
		default:
			return n, true
		}
	}
	d.fail(path, d.doc.Place(path), "aliases are nested too deeply", "")
	return nil, false
}

// decodeValue decodes n into v. The caller must have recorded the position of path.
func (d *decoder) decodeValue(path string, n ast.Node, v reflect.Value) {
	if d.hasStoppedEarly() {
		return
	}
	n, ok := d.resolveAliases(path, n)
	if !ok || !d.chargeAliasBudget(path, n) {
		return
	}
	if v.Type() == typeStandardize {
		if s, ok := scalarOf(n); ok && s.plain && !isNull(n) {
			on := reflect.New(reflect.TypeFor[bool]()).Elem()
			d.scalar(path, n, on)
			if on.Bool() {
				v.Set(reflect.ValueOf(&tidemill.Standardize{}))
			} else {
				d.raw[path] = true
			}
			return
		}
	}
	if v.Type() == typeAnomalies && d.decodeAnomaliesBool(path, n, v) {
		return
	}
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		if v = v.Elem(); isNull(n) && v.Kind() == reflect.Struct {
			return // "standardize:" means the same as "standardize: {}"
		}
	}
	if isNull(n) {
		d.fail(path, d.doc.Place(path), keyDisplayName(path)+" has no value", "give one, or leave the key out")
		return
	}
	switch {
	case v.Type() == typeDuration:
		d.duration(path, n, v)
	case v.Type() == typeInterval:
		d.decodeInterval(path, n, v.Addr().Interface().(*tidemill.Interval))
	case v.Type() == typeDelay:
		d.decodeLabelDelay(path, n, v.Addr().Interface().(*tidemill.Delay))
	case v.Type() == typeOneIn && path == negativesKey:
		d.negatives(n, v)
	case v.Type() == typeOneIn:
		d.alertBudget(path, n, v)
	case v.Type() == typeHalfLife:
		d.halfLife(path, n, v)
	case v.Type() == typeSpan:
		d.decodeTimeSpan(path, n, v)
	case v.Type() == typeSeries:
		d.series(path, n, v)
	case v.Type() == typeBudget:
		d.rowsOrPercent(path, n, v.Addr().Interface().(*tidemill.BadBudget))
	case v.Type() == typeOptimizer:
		d.optimizer(path, n, v.Addr().Interface().(*tidemill.OptimizerChoice))
	case v.Type() == typeTables:
		d.tableOptimizers(path, n, v.Addr().Interface().(*map[string]tidemill.OptimizerChoice))
	case v.Type() == typeChoices:
		d.tableSettings(path, n, v.Addr().Interface().(*map[string]tidemill.TableChoice))
	case v.Kind() == reflect.Struct:
		d.mapping(path, n, v, nil)
		if v.Type() == typeGate {
			boolToGateMode(v.Addr().Interface().(*tidemill.GateSpec))
		}
		if f, ok := v.Addr().Interface().(*tidemill.FeatureSpec); ok && d.raw[path+".standardize"] {
			f.Raw = true
		}
	case v.Kind() == reflect.Slice:
		d.list(path, n, v)
	default:
		d.scalar(path, n, v)
	}
}

// boolToGateMode maps the gate modes true and false to on and off, because YAML 1.1 reads a bare on or off as a boolean.
func boolToGateMode(g *tidemill.GateSpec) {
	switch g.Mode {
	case "true":
		g.Mode = tidemill.GateOn
	case "false":
		g.Mode = tidemill.GateOff
	}
}

// yamlKeyOfField returns the YAML key of a struct field, or "" if a file cannot set the field.
func yamlKeyOfField(f reflect.StructField) string {
	k := f.Tag.Get("yaml")
	if k == "-" && f.Type == typeInterval {
		return strings.ToLower(f.Name)
	}
	if k == "-" {
		return ""
	}
	return k
}

// mapping decodes a mapping into the struct v. If only is not nil, it lists the allowed keys.
func (d *decoder) mapping(path string, n ast.Node, v reflect.Value, only []string) {
	pairs, ok := mappingPairs(n)
	if !ok {
		d.failWrongType(path, n, "a mapping", "write keys and values")
		return
	}
	fields := make(map[string]int)
	keys := []string{} // must not be nil, because nil allows every key
	for i := range v.NumField() {
		if k := yamlKeyOfField(v.Type().Field(i)); k != "" {
			fields[k] = i
			if only == nil {
				keys = append(keys, k)
			}
		}
	}
	if only != nil {
		keys = only
	}
	d.forEachPair(path, pairs, keys, func(k, at string, n ast.Node) { d.decodeValue(at, n, v.Field(fields[k])) })
}

// forEachPair records the position of each pair with an allowed key and calls read for it. It reports all other keys. If keys
// is nil, every key is allowed. The parser has already rejected duplicate keys.
func (d *decoder) forEachPair(path string, pairs []*ast.MappingValueNode, keys []string, read func(k, path string, n ast.Node)) {
	for _, pair := range pairs {
		if d.hasStoppedEarly() {
			return
		}
		s, ok := scalarOf(pair.Key)
		if !ok {
			what := "a key must be a plain word"
			if pair.Key.IsMergeKey() {
				what = "merge keys (<<) are not supported"
			}
			d.fail(path+".?", d.positionOf(pair.Key), what, "write the keys out")
			continue
		}
		at := s.text
		if path != "" {
			at = path + "." + s.text
		}
		if at == upgrade.RulesKey {
			d.checkRulesKey(pair)
			continue
		}
		known := keys == nil
		for _, k := range keys {
			known = known || k == s.text
		}
		if !known {
			remedy, instead := suggestValidName(s.text, keys), at
			if near := tidemill.Nearest(s.text, keys); near != "" {
				// Do not also report the intended key as missing.
				instead = strings.TrimSuffix(at, s.text) + near
			}
			where := ""
			if path != "" {
				where = " in " + path
			}
			d.fail(instead, d.positionOf(pair.Key), fmt.Sprintf("unknown key %q%s", s.text, where), remedy)
			continue
		}
		d.doc.places[at] = d.pairValuePosition(pair)
		read(s.text, at, pair.Value)
	}
}

// pairValuePosition returns the position at which to report a problem with a pair's value. That is the value if it is on the
// key's line, and otherwise the key.
func (d *decoder) pairValuePosition(pair *ast.MappingValueNode) tidemill.Place {
	at := d.positionOf(pair.Key)
	if isNull(pair.Value) {
		return at
	}
	if v := d.positionOf(pair.Value); v.Line == at.Line {
		switch pair.Value.(type) {
		case *ast.MappingValueNode: // this node's token is the colon, so use the key's position
		default:
			return v
		}
	}
	return at
}

func (d *decoder) list(path string, n ast.Node, v reflect.Value) {
	seq, ok := n.(*ast.SequenceNode)
	elem := v.Type().Elem()
	if !ok {
		if _, isScalar := scalarOf(n); isScalar && elem.Kind() == reflect.String {
			item := reflect.New(elem).Elem()
			d.scalar(path, n, item)
			v.Set(reflect.Append(v, item))
			return
		}
		d.failWrongType(path, n, "a list", "write [a, b]")
		return
	}
	// The slice is non-nil even if it is empty, because an empty list differs from an absent list.
	v.Set(reflect.MakeSlice(v.Type(), 0, min(len(seq.Values), 1024)))
	for i, item := range seq.Values {
		at := fmt.Sprintf("%s[%d]", path, i)
		d.doc.places[at] = d.listItemPosition(path, item)
		e := reflect.New(elem).Elem()
		d.decodeValue(at, item, e)
		v.Set(reflect.Append(v, e))
		if d.hasStoppedEarly() {
			return
		}
	}
}

// listItemPosition returns the position of a list item. For a mapping, that is the position of its first key.
func (d *decoder) listItemPosition(path string, item ast.Node) tidemill.Place {
	if item == nil {
		return d.doc.Place(path)
	}
	if pairs, ok := mappingPairs(item); ok && len(pairs) > 0 {
		return d.positionOf(pairs[0].Key)
	}
	return d.positionOf(item)
}

func (d *decoder) scalar(path string, n ast.Node, v reflect.Value) {
	s, ok := scalarOf(n)
	want := map[reflect.Kind]string{
		reflect.String: "text", reflect.Bool: "true or false", reflect.Float64: "a number",
		reflect.Int: "a whole number", reflect.Int64: "a whole number", reflect.Uint64: "a whole number ≥ 0",
	}[v.Kind()]
	if !ok {
		d.failWrongType(path, n, want, "")
		return
	}
	remedy := ""
	if !s.plain && v.Kind() != reflect.String {
		d.failWrongType(path, n, want, "write it without quotes")
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(s.text)
		d.saveExpressionSource(path, n)
		return
	case reflect.Bool:
		switch strings.ToLower(s.text) {
		case "true", "yes", "on":
			v.SetBool(true)
			return
		case "false", "no", "off":
			v.SetBool(false)
			return
		}
	case reflect.Float64:
		if f, ok := parseNumber(s.text); ok {
			v.SetFloat(f)
			return
		}
	case reflect.Int, reflect.Int64:
		if i, ok := parseInteger(s.text); ok {
			v.SetInt(i)
			return
		}
	case reflect.Uint64:
		if u, err := strconv.ParseUint(stripUnderscores(s.text), 10, 64); err == nil {
			v.SetUint(u)
			return
		}
		if i, ok := parseInteger(s.text); ok && i >= 0 {
			v.SetUint(uint64(i))
			return
		}
	}
	d.failWrongType(path, n, want, remedy)
}

// saveExpressionSource saves the YAML source of the expression at path, including its quotes, if it is written on one line.
func (d *decoder) saveExpressionSource(path string, n ast.Node) {
	if !keyAllowsExpression(path) || d.positionOf(n).Line != d.doc.Place(path).Line {
		return
	}
	raw := strings.TrimSpace(n.GetToken().Origin)
	if _, ok := n.(*ast.StringNode); !ok || raw == "" || strings.Contains(raw, "\n") {
		return
	}
	if d.doc.texts == nil {
		d.doc.texts = map[string]string{}
	}
	d.doc.texts[path] = raw
}

// keyAllowsExpression reports whether the value at path may be an expression.
func keyAllowsExpression(path string) bool {
	key := path[strings.LastIndexByte(path, '.')+1:]
	return path == "where" || key == "expr" || strings.HasPrefix(path, "columns[") && (key == "count" || key == "sum" || key == "mean")
}

func stripUnderscores(s string) string { return strings.ReplaceAll(s, "_", "") }

// parseNumber reads a finite decimal number.
func parseNumber(s string) (float64, bool) {
	f, err := strconv.ParseFloat(stripUnderscores(s), 64)
	return f, err == nil && !math.IsInf(f, 0) && !math.IsNaN(f)
}

// parseInteger converts text to an integer, which may also be written like 1e6.
func parseInteger(s string) (int64, bool) {
	if i, err := strconv.ParseInt(stripUnderscores(s), 10, 64); err == nil {
		return i, true
	}
	f, ok := parseNumber(s)
	if !ok || f != math.Trunc(f) || math.Abs(f) > 1<<53 {
		return 0, false
	}
	return int64(f), true
}

func (d *decoder) duration(path string, n ast.Node, v reflect.Value) {
	const want, remedy = "a duration", "write a number with its unit: 200ms, 5s, 1m30s, 2h, 7d"
	s, ok := scalarOf(n)
	if !ok {
		d.failWrongType(path, n, want, remedy)
		return
	}
	t, err := timetext.ParseDuration(s.text)
	if err != nil {
		d.failWrongType(path, n, want, remedy)
		return
	}
	v.SetInt(int64(t))
}

var rowsPattern = regexp.MustCompile(`^([0-9][0-9_]*)\s*rows?$`)

// decodeInterval decodes {every: 2s} or {every: 500 rows}, with an optional keep: N.
func (d *decoder) decodeInterval(path string, n ast.Node, v *tidemill.Interval) {
	pairs, ok := mappingPairs(n)
	if !ok {
		d.failWrongType(path, n, "a mapping", "write {every: 2s} or {every: 500 rows}")
		return
	}
	if len(pairs) == 0 {
		d.fail(path, d.doc.Place(path), path+" is empty", "write {every: 2s} or {every: 500 rows}")
		return
	}
	d.forEachPair(path, pairs, []string{"every", "keep"}, func(key, at string, n ast.Node) {
		n, ok := d.resolveAliases(at, n)
		if !ok {
			return
		}
		s, _ := scalarOf(n)
		if key == "keep" {
			if keep, ok := parseInteger(s.text); ok && keep > 0 && keep <= 100_000 {
				v.Keep = int(keep)
				return
			}
			d.failWrongType(at, n, "a number of snapshots", "write a whole number from 1 to 100000")
			return
		}
		if m := rowsPattern.FindStringSubmatch(s.text); m != nil {
			if rows, ok := parseInteger(m[1]); ok && rows > 0 {
				v.Rows = rows
				return
			}
		} else if t, err := timetext.ParseDuration(s.text); err == nil && t > 0 {
			v.Time = t
			return
		}
		d.failWrongType(at, n, "a duration above 0 or a number of rows", "write 2s or 500 rows")
	})
}

// rowsOrPercent decodes a number of rows, or a percentage of rows such as 1%.
func (d *decoder) rowsOrPercent(path string, n ast.Node, v *tidemill.BadBudget) {
	const remedy = "write a number of rows such as 1000, or a share of them such as 1%"
	s, ok := scalarOf(n)
	if !ok {
		d.failWrongType(path, n, "a number of rows or a share", remedy)
		return
	}
	b, err := tidemill.ParseBadBudget(s.text)
	if err != nil {
		d.failWrongType(path, n, "a number of rows of at least 1, or a share above 0% and at most 100%", remedy)
		return
	}
	*v = b
}

// tableOptimizers decodes a mapping from table names to their optimizers.
func (d *decoder) tableOptimizers(path string, n ast.Node, v *map[string]tidemill.OptimizerChoice) {
	pairs, ok := mappingPairs(n)
	if !ok {
		d.failWrongType(path, n, "a mapping", "write {wide: {ftrl: {alpha: 0.1}}}")
		return
	}
	*v = map[string]tidemill.OptimizerChoice{}
	d.forEachPair(path, pairs, nil, func(table, at string, n ast.Node) {
		n, ok := d.resolveAliases(at, n)
		if !ok {
			return
		}
		var c tidemill.OptimizerChoice
		d.optimizer(at, n, &c)
		(*v)[table] = c
	})
}

// tableSettings decodes a mapping from table names to their settings, such as {embeddings: {admit: {after: 3}}}.
func (d *decoder) tableSettings(path string, n ast.Node, v *map[string]tidemill.TableChoice) {
	pairs, ok := mappingPairs(n)
	if !ok {
		d.failWrongType(path, n, "a mapping", "write {embeddings: {admit: {after: 3}}}")
		return
	}
	*v = map[string]tidemill.TableChoice{}
	d.forEachPair(path, pairs, nil, func(table, at string, n ast.Node) {
		var c tidemill.TableChoice
		d.decodeValue(at, n, reflect.ValueOf(&c).Elem())
		(*v)[table] = c
	})
}

// optimizer reads {KIND: {PARAMETERS}}, or KIND alone.
func (d *decoder) optimizer(path string, n ast.Node, v *tidemill.OptimizerChoice) {
	kinds := optim.Kinds()
	if s, ok := scalarOf(n); ok {
		if _, known := optim.Keys(s.text); !known {
			d.fail(path, d.doc.Place(path), fmt.Sprintf("unknown optimizer %q", s.text), suggestValidName(s.text, kinds))
			return
		}
		v.Kind = s.text
		return
	}
	pairs, ok := mappingPairs(n)
	if !ok {
		d.failWrongType(path, n, "a mapping", "write {adam: {lr: 0.001}}")
		return
	}
	if len(pairs) != 1 {
		d.fail(path, d.doc.Place(path), fmt.Sprintf("%s must name exactly one optimizer, not %d", path, len(pairs)), "write {adam: {lr: 0.001}}")
		return
	}
	d.forEachPair(path, pairs, kinds, func(kind, at string, n ast.Node) {
		v.Kind = kind
		n, ok := d.resolveAliases(at, n)
		if !ok || isNull(n) {
			return
		}
		keys, _ := optim.Keys(kind)
		d.mapping(at, n, reflect.ValueOf(v).Elem(), keys)
	})
}
