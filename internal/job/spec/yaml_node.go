package spec

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"
	"github.com/goccy/go-yaml/token"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/tidemill/tidemill"
)

var bareStar = regexp.MustCompile(`\bcount:\s*\*`)

// parseYAML returns the root node of the file's only document, or nil if the document is empty.
func parseYAML(data []byte, file string) (root ast.Node, err error) {
	place := tidemill.Place{File: file, Line: 1, Column: 1}
	defer func() {
		// The parser is third-party code and may panic on arbitrary input.
		if r := recover(); r != nil {
			err = &tidemill.InputError{Place: place, What: "the file is not valid YAML"}
		}
	}()
	text := string(ToUTF8(data))
	tokens := tokenize(text)
	if at, what := checkTokenLimits(tokens); at != nil {
		return nil, &tidemill.InputError{Place: tokenPosition(at, file), What: what}
	}
	f, err := parser.Parse(tokens, 0)
	if err != nil && strings.Contains(text, "\u00a0") { // code copied from a web page often has non-breaking spaces
		tokens = tokenize(strings.ReplaceAll(text, "\u00a0", " "))
		if at, _ := checkTokenLimits(tokens); at == nil {
			if g, gerr := parser.Parse(tokens, 0); gerr == nil {
				f, err = g, nil
			}
		}
	}
	if err != nil {
		what := "the file is not valid YAML"
		var syntax interface {
			GetToken() *token.Token
			GetMessage() string
		}
		if errors.As(err, &syntax) {
			what = "not valid YAML: " + syntax.GetMessage()
			if t := syntax.GetToken(); t != nil && t.Position != nil {
				place = tokenPosition(t, file)
			}
		}
		remedy := ""
		if bareStar.MatchString(text) {
			remedy = `write count: "*", as a bare * means something else in YAML`
		}
		return nil, &tidemill.InputError{Place: place, What: what, Remedy: remedy}
	}
	for _, doc := range f.Docs {
		if doc.Body == nil {
			continue
		}
		if root != nil {
			return nil, &tidemill.InputError{Place: tokenPosition(doc.Body.GetToken(), file), What: "a second YAML document", Remedy: "put one job in each file"}
		}
		root = doc.Body
	}
	return root, nil
}

// ToUTF8 converts a file's text to UTF-8 and removes its byte order mark; PowerShell, for example, writes UTF-16. It
// also removes the fences of a code block that was copied from Markdown.
func ToUTF8(data []byte) []byte {
	if b, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data); err == nil {
		data = b
	}
	if body := bytes.TrimRight(data, " \r\n"); bytes.HasPrefix(data, []byte("```")) && bytes.HasSuffix(body, []byte("\n```")) {
		data = body[bytes.IndexByte(body, '\n') : len(body)-3] // the empty first line keeps the numbers of the others
	}
	return data
}

func tokenPosition(t *token.Token, file string) tidemill.Place {
	if t == nil || t.Position == nil {
		return tidemill.Place{File: file, Line: 1, Column: 1}
	}
	return tidemill.Place{File: file, Line: max(t.Position.Line, 1), Column: max(t.Position.Column, 1)}
}

// yamlScalar is a scalar node: its text, and whether it was written without quotes.
type yamlScalar struct {
	text  string
	plain bool
}

// scalarOf returns n as a scalar; ok is false for mappings, sequences and nulls.
func scalarOf(n ast.Node) (s yamlScalar, ok bool) {
	switch n := n.(type) {
	case *ast.StringNode:
		return yamlScalar{n.Value, n.Token.Type == token.StringType}, true
	case *ast.LiteralNode:
		return yamlScalar{strings.TrimSuffix(n.Value.Value, "\n"), false}, true
	case *ast.IntegerNode:
		return yamlScalar{fmt.Sprint(n.Value), true}, true // always in decimal, even if the file uses another base
	case *ast.FloatNode:
		return yamlScalar{strings.ReplaceAll(n.Token.Value, "_", ""), true}, true
	case *ast.BoolNode:
		return yamlScalar{fmt.Sprint(n.Value), true}, true
	case *ast.InfinityNode:
		return yamlScalar{fmt.Sprint(n.Value), true}, true
	case *ast.NanNode:
		return yamlScalar{"NaN", true}, true
	}
	return yamlScalar{}, false
}

// describeNodeKind describes a node for an error message.
func describeNodeKind(n ast.Node) string {
	switch n.(type) {
	case *ast.MappingNode, *ast.MappingValueNode:
		return "a mapping"
	case *ast.SequenceNode:
		return "a list"
	case nil, *ast.NullNode:
		return "nothing"
	}
	if s, ok := scalarOf(n); ok {
		const most = 40
		if len(s.text) > most {
			s.text = s.text[:most] + "…"
		}
		return fmt.Sprintf("%q", s.text)
	}
	return "something else"
}

// mappingPairs returns the pairs of a mapping node.
func mappingPairs(n ast.Node) ([]*ast.MappingValueNode, bool) {
	switch n := n.(type) {
	case *ast.MappingNode:
		return n.Values, true
	case *ast.MappingValueNode:
		return []*ast.MappingValueNode{n}, true
	}
	return nil, false
}

// isNull reports whether a key was given no value.
func isNull(n ast.Node) bool {
	if n == nil {
		return true
	}
	_, null := n.(*ast.NullNode)
	return null
}
