package expr

import (
	"errors"
	"fmt"
	"regexp"
	resyntax "regexp/syntax"
	"strings"
	"sync"
)

// This file compiles REGEXP_EXTRACT and REGEXP_MATCHES. Package regexp has the syntax and the matches of RE2, which DuckDB uses.

const (
	maxPatternBytes = 4096
	maxPatternSize  = 2000    // limit on patternSize
	maxMatchSteps   = 1 << 26 // limit on a pattern's size times a text's bytes; a longer text gives null
	maxGroup        = 9       // as in DuckDB
)

// pattern is a checked regular expression.
type pattern struct {
	// compiled compiles the pattern at its first use. A submit checks an expression many times without evaluating it.
	compiled     func() *regexp.Regexp
	groups       int // number of capturing groups
	maxTextBytes int
}

// patternOptions holds the option letters of a call.
type patternOptions struct {
	foldCase, dotMatchesNewline, literal bool
	keepInput                            bool // REGEXP_EXTRACT returns its input in place of the empty text if nothing matches
}

// compileRegexpMatches compiles REGEXP_MATCHES(text, pattern[, options]).
func (b *programBuilder) compileRegexpMatches(n *Node) typedRegister {
	v := b.compileTextOperand(n.Args[0], n.Name)
	var options patternOptions
	if len(n.Args) > 2 {
		options = parsePatternOptions(n.Name, n.Args[2])
	}
	if n.Args[1].Op == OpNull {
		return b.nullRegister(n, Boolean)
	}
	p := parsePattern(n.Name, n.Args[1], options)
	return b.addInstruction(n, Boolean, func(to int) instruction {
		return patternInstruction(v.reg, to, p, vectorBools, func(re *regexp.Regexp, s string) uint8 { return boolToByte(re.MatchString(s)) })
	})
}

// compileRegexpExtract compiles REGEXP_EXTRACT(text, pattern[, group][, options]).
func (b *programBuilder) compileRegexpExtract(n *Node) typedRegister {
	v := b.compileTextOperand(n.Args[0], n.Name)
	var options patternOptions
	group, rest := 0, n.Args[2:]
	if len(rest) == 2 || len(rest) == 1 && rest[0].Op != OpText {
		group, rest = parseGroup(rest[0]), rest[1:]
	}
	if len(rest) > 0 {
		options = parsePatternOptions(n.Name, rest[0])
	}
	if n.Args[1].Op == OpNull {
		return b.nullRegister(n, VarChar)
	}
	p := parsePattern(n.Name, n.Args[1], options)
	extract := func(re *regexp.Regexp, s string) string {
		var at []int
		switch {
		case group == 0:
			at = re.FindStringIndex(s)
		case group <= p.groups:
			at = re.FindStringSubmatchIndex(s)
		}
		switch {
		case at == nil && options.keepInput:
			return s
		case at == nil || at[2*group] < 0:
			return ""
		}
		return s[at[2*group]:at[2*group+1]]
	}
	return b.addInstruction(n, VarChar, func(to int) instruction { return patternInstruction(v.reg, to, p, vectorTexts, extract) })
}

// parseGroup returns the number of the group that n names. NULL names a group that no pattern has.
func parseGroup(n *Node) int {
	if n.Op == OpNull {
		return maxPatternSize
	}
	group, ok := n.intLiteral()
	if !ok || group < 0 || group > maxGroup {
		fail(n.At, "write 0 for the whole match, or 1 for the first ( ); (?: ) is not counted", "REGEXP_EXTRACT takes a group number from 0 to %d, not %s", maxGroup, truncatedExprStringer{n})
	}
	return int(group)
}

// parsePatternOptions reads option letters. Of two letters that contradict each other, the later one applies.
func parsePatternOptions(function string, n *Node) (o patternOptions) {
	remedy := "use i to ignore case, s to let . match a line break, or l for a literal pattern"
	if n.Op != OpText {
		fail(n.At, remedy, "%s takes its options as letters in single quotes, not %s", function, truncatedExprStringer{n})
	}
	for _, letter := range n.Name {
		switch {
		case letter == 'c', letter == 'i':
			o.foldCase = letter == 'i'
		case letter == 's', letter == 'm', letter == 'n', letter == 'p':
			o.dotMatchesNewline = letter == 's'
		case letter == 'l':
			o.literal = true
		case letter == 'k' && function == "REGEXP_EXTRACT":
			o.keepInput = true
		case letter != ' ' && letter != '\t' && letter != '\n':
			if letter >= '0' && letter <= '9' {
				remedy = "write a group's number without quotes"
			}
			fail(n.At, remedy, "%s has no option %q", function, letter)
		}
	}
	return o
}

// parsePattern checks the pattern n, which must be a literal or several literals joined by ||.
func parsePattern(function string, n *Node, o patternOptions) *pattern {
	var joined strings.Builder
	n.Walk(func(part *Node) {
		switch part.Op {
		case OpText:
			joined.WriteString(part.Name)
		case "||":
		default:
			fail(part.At, "write the pattern in single quotes; CASE can choose between calls", "%s takes a constant pattern, not %s", function, truncatedExprStringer{part})
		}
	})
	text := joined.String()
	if len(text) > maxPatternBytes {
		fail(n.At, "divide it among several calls", "the pattern is longer than %d bytes", maxPatternBytes)
	}
	if o.literal {
		text = regexp.QuoteMeta(text)
	}
	tree, err := resyntax.Parse(text, resyntax.Perl)
	if err != nil {
		failInvalidPattern(n, text, err)
	}
	size := patternSize(tree)
	if size > maxPatternSize {
		fail(n.At, "write + or * in place of a large count, or divide it among several calls", "the pattern has more than %d parts when its repetitions are written out", maxPatternSize)
	}
	if o.foldCase {
		text = "(?i)" + text
	}
	if o.dotMatchesNewline {
		text = "(?s)" + text
	}
	// Flags can change how the parser groups alternatives, and with that whether the pattern is within its limits.
	if _, err := resyntax.Parse(text, resyntax.Perl); err != nil {
		failInvalidPattern(n, text, err)
	}
	return &pattern{
		compiled:     sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) }),
		groups:       tree.MaxCap(),
		maxTextBytes: maxMatchSteps / size,
	}
}

// failInvalidPattern reports the parser's error for the pattern n, whose text is given.
func failInvalidPattern(n *Node, text string, err error) {
	e := &resyntax.Error{Code: resyntax.ErrInternalError, Expr: text}
	errors.As(err, &e)
	remedy := `patterns have the syntax of RE2; put \ before a character that stands for itself`
	switch {
	case e.Code == resyntax.ErrInvalidPerlOp, strings.HasPrefix(e.Expr, "(?<=") || strings.HasPrefix(e.Expr, "(?<!"):
		remedy = "there is no lookahead or lookbehind; match the context too, and extract a group"
	case e.Code == resyntax.ErrInvalidEscape:
		remedy = `there are no backreferences; write \\ for a backslash`
	case e.Code == resyntax.ErrMissingRepeatArgument:
		remedy = fmt.Sprintf(`write .* for any characters, or \%.1s for the character itself`, e.Expr)
	case e.Code == resyntax.ErrInvalidRepeatSize:
		remedy = "write {2,5}, with counts up to 1000"
	}
	fail(n.At, remedy, "the pattern is invalid: %s: %s", e.Code, QuoteText(truncateForMessage(e.Expr)))
}

// patternSize counts the parts of a pattern with its repetitions written out. A match takes at most about that many steps for
// each byte of text.
func patternSize(re *resyntax.Regexp) int {
	if re.Op == resyntax.OpLiteral {
		return len(re.Rune)
	}
	size := 0
	for _, sub := range re.Sub {
		size += patternSize(sub)
	}
	if re.Op == resyntax.OpRepeat {
		size *= max(1, re.Min, re.Max)
	}
	return 1 + size
}

// patternInstruction returns the step that applies f to the texts of register x.
func patternInstruction[Z any](x, to int, p *pattern, ofZ func(*vector) *[]Z, f func(*regexp.Regexp, string) Z) instruction {
	return func(e *Evaluator) {
		v, z, null := unaryOperandAndResult(e, x, to, vectorTexts, ofZ)
		clear(z)
		re := p.compiled()
		for i := range z {
			switch {
			case null[i] != 0:
			case len(v[i]) > p.maxTextBytes:
				null[i] = isInvalid
			default:
				z[i] = f(re, v[i])
			}
		}
	}
}
