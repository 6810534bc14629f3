package anomaly

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/autospec"
)

// This file infers the use of the columns that logs have: messages, addresses, status codes, and ids of processes and connections.

const (
	templateFunction = "LOG_TEMPLATE"
	minProseRows     = 20   // more rows than this are needed to conclude that a column holds prose
	firstUserPort    = 1024 // clients get their ports from this number on
)

// logColumns infers the use of such columns for the job s.
type logColumns struct {
	c      *autospec.Chooser
	s      *tidemill.Spec
	schema *arrow.Schema // the topic's columns and the computed columns that the job states
}

// inferUse records the use of a column, and reports whether the column is one of a log.
func (l logColumns) inferUse(f arrow.Field, facts autospec.ColumnFacts) bool {
	column := f.Name
	switch use, why := l.chooseTextUse(f, facts); {
	case use == asProse:
		l.c.Record(column, tidemill.AsLeftOut, why)
	case use == asTemplate && l.findTemplateColumn(column) != "":
		l.c.Record(column, tidemill.AsLeftOut, fmt.Sprintf("column %q holds its template", l.findTemplateColumn(column)))
	case use == asTemplate:
		template := l.templateColumn(column)
		l.addCategory(column, template, fmt.Sprintf("%s, as column %q", why, template))
	case facts.Phrases:
		l.addCategory(column, column, fmt.Sprintf("text, %d distinct values in %d rows", facts.Distinct, facts.Values))
	case facts.Text && l.holdsMostly(f, isAddress):
		l.addCategory(column, column, fmt.Sprintf("addresses, %d distinct values in %d rows", facts.Distinct, facts.Values))
	case !facts.Text && nameEndsWith(f.Name, "status") && l.holdsMostly(f, isHTTPStatus):
		l.addCategory(column, column, "HTTP status codes")
	case l.identifiesProcess(f):
		l.c.Record(column, tidemill.AsLeftOut, "it only identifies a process")
	case l.identifiesConnection(f, facts):
		l.c.Record(column, tidemill.AsLeftOut, "it only identifies a connection")
	default:
		return false
	}
	return true
}

// addCategory records a column as a category, whose values are read from the column source.
func (l logColumns) addCategory(column, source, why string) {
	l.c.Record(column, tidemill.AsCategory, why)
	l.c.Add(autospec.Use{Column: source, As: tidemill.AsCategory})
}

// adaptListedTexts replaces each plain message among the job's listed features by its template, and drops plain prose. If the
// job starts from a job with the spec was, a column keeps the use that it had there.
func (l logColumns) adaptListedTexts(was *tidemill.Spec, note func(string)) error {
	var refusal error
	kept := []tidemill.FeatureSpec{}
	for _, f := range l.s.Features {
		at := l.schema.FieldIndices(f.Column)
		if len(at) == 0 || !isPlain(f) || was != nil && hasFeatureOf(was, f.Column) {
			kept = append(kept, f)
			continue
		}
		field := l.schema.Field(at[0])
		use, why := l.chooseTextUse(field, l.c.Facts(field))
		if was != nil && hasFeatureOf(was, columnWithExpr(was, l.templateExpr(f.Column))) {
			use, why = asTemplate, "messages: uses their templates, like the job that this job starts from"
		}
		switch template := l.findTemplateColumn(f.Column); {
		case use == asItIs:
			kept = append(kept, f)
		case use == asProse:
			note(fmt.Sprintf("column %q is left out: %s", f.Column, why))
			refusal = tidemill.Invalid("column %q holds %s", "add a column of numbers, categories or log messages", f.Column, why)
		case hasFeatureOf(l.s, template):
			note(fmt.Sprintf("column %q is left out: column %q holds its template", f.Column, template))
		default:
			template = l.templateColumn(f.Column)
			note(fmt.Sprintf("column %q holds %s, as column %q", f.Column, why, template))
			kept = append(kept, tidemill.FeatureSpec{Name: cmp.Or(f.Name, f.Column), Column: template}) // a cross may name the feature
		}
	}
	if len(kept) == 0 && refusal != nil {
		return refusal
	}
	l.s.Features = kept
	return nil
}

func hasFeatureOf(s *tidemill.Spec, column string) bool {
	return column != "" && slices.ContainsFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == column })
}

// textUse is the decision on how to count a text column.
type textUse int

const (
	asItIs     textUse = iota // by its values; also the use of a column without texts of several words
	asTemplate                // by the templates of its values
	asProse                   // not at all, because even the templates hardly repeat
)

// chooseTextUse returns the use of a column, with the reason unless the use is asItIs. Texts that repeat, such as user agents,
// are counted as they are. A column with the name of a message is an exception: a quiet log repeats its lines, and an attack
// does not.
func (l logColumns) chooseTextUse(f arrow.Field, facts autospec.ColumnFacts) (use textUse, why string) {
	isMessage := nameSuggestsMessage(f.Name)
	switch {
	case !facts.Text, strings.HasPrefix(l.sourceExpr(f.Name), templateFunction+"("):
		return asItIs, ""
	case facts.Values == 0 && isMessage:
		return asTemplate, "messages: uses their templates"
	case !facts.Phrases, !isMessage && 4*facts.Distinct <= facts.Values:
		return asItIs, ""
	}
	templates := map[string]bool{}
	template := expr.LogTemplateFunction(l.s.Former)
	for text := range l.c.ValueCounts(f) {
		templates[template(text)] = true
	}
	switch n := len(templates); {
	case facts.Values > minProseRows && 5*n > 4*facts.Values:
		return asProse, fmt.Sprintf("free text: even with numbers and addresses masked, it has %d distinct values in %d rows", n, facts.Values)
	case !isMessage && (2*facts.Distinct <= facts.Values && 2*n > facts.Distinct || n == facts.Distinct):
		return asItIs, "" // masks would lose detail and gain little
	default:
		return asTemplate, fmt.Sprintf("messages: uses their templates, %d in %d rows", n, facts.Values)
	}
}

// sourceExpr returns the expression for a column's values. An expression cannot read a computed column, and must repeat it.
func (l logColumns) sourceExpr(column string) string {
	for _, m := range l.s.Columns {
		if m.Name == column && m.Expr != "" {
			return canonicalExpr(l.s, m.Expr)
		}
	}
	return expr.QuoteIdentifier(column)
}

func (l logColumns) templateExpr(column string) string {
	return templateFunction + "(" + l.sourceExpr(column) + ")"
}

// findTemplateColumn returns the job's computed column that holds the templates of a column, or "".
func (l logColumns) findTemplateColumn(column string) string {
	return columnWithExpr(l.s, l.templateExpr(column))
}

// templateColumn is like findTemplateColumn, but adds the computed column if the job has none.
func (l logColumns) templateColumn(column string) string {
	if name := l.findTemplateColumn(column); name != "" {
		return name
	}
	return l.c.AddComputedColumn(l.schema, column+"_template", l.templateExpr(column))
}

// columnWithExpr returns the name of the first computed column of s that has a canonical expression, or "".
func columnWithExpr(s *tidemill.Spec, canonical string) string {
	for _, m := range s.Columns {
		if m.Expr != "" && canonicalExpr(s, m.Expr) == canonical {
			return m.Name
		}
	}
	return ""
}

func canonicalExpr(s *tidemill.Spec, text string) string {
	if n, err := expr.Parse(text, s.Stream.Topic); err == nil {
		return n.String()
	}
	return text
}

// holdsMostly reports whether a column has sampled values, and at least nine in ten pass a test.
func (l logColumns) holdsMostly(f arrow.Field, test func(value string) bool) bool {
	all, passed := 0, 0
	for value, n := range l.c.ValueCounts(f) {
		all += n
		if test(value) {
			passed += n
		}
	}
	return all > 0 && 10*passed >= 9*all
}

func isAddress(value string) bool {
	if _, err := netip.ParseAddr(value); err == nil {
		return true
	}
	_, err := net.ParseMAC(value)
	return err == nil && strings.ContainsAny(value, ":-.")
}

func isHTTPStatus(value string) bool {
	code, err := strconv.Atoi(value)
	return err == nil && code >= 100 && code < 600
}

// identifiesProcess reports whether a column holds the numbers of processes or threads.
func (l logColumns) identifiesProcess(f arrow.Field) bool {
	return nameEndsWith(f.Name, "pid", "ppid", "procid", "processid", "threadid") && !l.holdsMostly(f, func(value string) bool {
		_, err := strconv.ParseUint(value, 10, 32)
		return err != nil && value != "-"
	})
}

// zeekUID matches the id that Zeek gives to a connection or a file. A Unix uid has the same column name, and is a category.
var zeekUID = regexp.MustCompile(`^[CF][0-9A-Za-z]{13,18}$`)

// identifiesConnection reports whether a column holds ids of connections, or the ports that clients were given. A column that is
// only named port may hold the server's ports, so its values decide.
func (l logColumns) identifiesConnection(f arrow.Field, facts autospec.ColumnFacts) bool {
	switch {
	case nameEndsWith(f.Name, "connid", "connectionid", "flowid", "communityid", "origp", "srcport", "sourceport", "clientport", "remoteport", "peerport"):
		return true
	case nameEndsWith(f.Name, "uid", "fuid"):
		return l.holdsMostly(f, zeekUID.MatchString)
	case nameEndsWith(f.Name, "sport", "spt"), strings.EqualFold(f.Name, "port") && 4*facts.Distinct > facts.Values:
		return l.holdsMostly(f, func(value string) bool {
			port, err := strconv.ParseUint(value, 10, 16)
			return err == nil && (port >= firstUserPort || !strings.EqualFold(f.Name, "port"))
		})
	}
	return false
}

func nameSuggestsMessage(name string) bool { return nameEndsWith(name, "message", "msg") }

// nameEndsWith reports whether the last one or two words of a column's name spell one of the endings, which are in lower case.
// So src_port, source.port and srcPort match "srcport" or "sourceport", and transport does not match "sport".
func nameEndsWith(name string, endings ...string) bool {
	words := strings.FieldsFunc(strings.ToLower(name), func(r rune) bool { return strings.ContainsRune("_.-@ ", r) })
	for n := 1; n <= min(2, len(words)); n++ {
		if slices.Contains(endings, strings.Join(words[len(words)-n:], "")) {
			return true
		}
	}
	return false
}
