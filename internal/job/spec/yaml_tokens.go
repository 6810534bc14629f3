package spec

import (
	"strings"

	"github.com/goccy/go-yaml/lexer"
	"github.com/goccy/go-yaml/token"
)

// tokenize splits a YAML text into tokens. Within braces, the lexer takes any colon for the end of a key, although YAML
// requires a space after it. tokenize rejoins such a colon where it is part of a value, as in {brokers: [host:9092]}.
// After a key it stays, so that {a:1} means {a: 1}.
func tokenize(text string) token.Tokens {
	tokens := lexer.Tokenize(text)
	var out token.Tokens
	var open []token.Type // the enclosing brackets
	inValue := false
	for i := 0; i < len(tokens); i++ {
		t := tokens[i]
		switch t.Type {
		case token.SequenceStartType, token.MappingStartType:
			open, inValue = append(open, t.Type), t.Type == token.SequenceStartType
		case token.SequenceEndType, token.MappingEndType:
			open, inValue = open[:max(0, len(open)-1)], false
		case token.CollectEntryType:
			inValue = len(open) > 0 && open[len(open)-1] == token.SequenceStartType
		case token.MappingValueType:
			inValue = len(open) > 0
		default:
			if n := unquotedValueTokenCount(tokens[i:]); inValue && n > 1 {
				t, i = joinTokens(tokens[i:i+n]), i+n-1
			}
		}
		t.Prev, t.Next = nil, nil
		out.Add(t)
	}
	return out
}

// unquotedValueTokenCount returns the number of leading tokens that form one unquoted value with colons in it.
func unquotedValueTokenCount(tokens token.Tokens) (n int) {
	isPlain := func(t *token.Token) bool { return t.Indicator == token.NotIndicator && t.Type != token.InvalidType }
	if !isPlain(tokens[0]) {
		return 0
	}
	n = 1
	for i := 1; i < len(tokens); i++ {
		t, afterColon := tokens[i], tokens[i-1].Type == token.MappingValueType
		switch {
		case t.Position.Line != tokens[0].Position.Line, afterColon && strings.TrimLeft(t.Origin, " \t") != t.Origin:
			return n
		case t.Type == token.MappingValueType:
		case afterColon && isPlain(t):
			n = i + 1
		default:
			return n
		}
	}
	return n
}

func joinTokens(tokens token.Tokens) *token.Token {
	var origin strings.Builder
	for _, t := range tokens {
		origin.WriteString(t.Origin)
	}
	return token.String(strings.TrimSpace(origin.String()), origin.String(), tokens[0].Position)
}
