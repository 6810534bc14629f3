package sql

import (
	"strings"

	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// maxPath is the maximum number of parts in an option's key. No job key has nearly as many.
const maxPath = 16

// options parses the parenthesized list of "key = value" options that follows WITH.
func (r *parser) options(s *statement) {
	const form = "write WITH (architecture.kind = 'deepfm', gate.margin = 0.01)"
	r.Expect("(", form)
	for {
		t := r.Next()
		o := parsedWithOption{at: t.At}
		for {
			if t.Kind == expr.Text {
				r.Fail(t.At, "write it without quotes: architecture.kind = 'deepfm'", "a key cannot be in single quotes")
			}
			if t.Kind != expr.Word && t.Kind != expr.Name {
				r.Fail(t.At, form, "a key of the job is missing before %s", t)
			}
			if o.path = append(o.path, t.Text); len(o.path) > maxPath {
				r.Fail(o.at, form, "the key has more than %d parts", maxPath)
			}
			if !r.Accept(".") {
				break
			}
			t = r.Next()
		}
		if r.Is(":") || r.Is("=>") || r.Is("==") || r.Is(":=") {
			r.Fail(r.Peek().At, "write =", "%s cannot separate a key from its value", r.Peek())
		}
		r.Expect("=", form)
		r.optionValue(&o)
		o.to = r.Peek().At
		s.options = append(s.options, o)
		if r.Accept(")") {
			return
		}
		if !r.Is(",") {
			r.Fail(r.Peek().At, "write a comma between two options, and ) after the last", "%s follows a value", r.Peek())
		}
		r.Next()
		if r.Is(")") {
			r.Fail(r.Peek().At, "leave the last comma out", "nothing follows the comma")
		}
	}
}

// optionValue parses the value of an option. A string that begins with { or [ is passed on as a YAML mapping or list,
// unless it is an Avro schema, which is JSON within a text.
func (r *parser) optionValue(o *parsedWithOption) {
	t := r.Next()
	o.from = t.At
	up := strings.ToUpper(t.Text)
	switch {
	case t.Kind == expr.Text:
		if strings.ContainsAny(t.Text, "\n\r") {
			r.Fail(t.At, "write it in one line", "the text has several lines")
		}
		o.value = spec.Quote(t.Text)
		isSchema := strings.Join(o.path, ".") == "stream.kafka.avro"
		if !isSchema && (strings.HasPrefix(t.Text, "{") || strings.HasPrefix(t.Text, "[")) {
			o.value = t.Text
		}
	case t.Kind == expr.Number:
		o.value = t.Text
	case t.Kind == expr.Symbol && (t.Text == "-" || t.Text == "+") && r.Peek().Kind == expr.Number:
		o.value = strings.TrimPrefix(t.Text, "+") + r.Next().Text
	case t.Kind == expr.Word && (up == "TRUE" || up == "FALSE"):
		o.value = strings.ToLower(up)
	case t.Kind == expr.Word || t.Kind == expr.Name:
		r.Fail(t.At, "write "+expr.QuoteText(t.Text), "text must be in single quotes")
	default:
		r.Fail(t.At, "write a number, a text in single quotes, TRUE or FALSE", "a value is missing before %s", t)
	}
	if r.Is("%") {
		r.Fail(t.At, "write '"+o.value+"%'", "a percentage must be in quotes")
	}
}
