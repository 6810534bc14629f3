package expr

import (
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Error is an error at a byte offset in a text.
type Error struct {
	At     int
	What   string // description of the error, as one clause
	Remedy string // advice on how to fix the error; may be empty
}

func (e *Error) Error() string {
	if e.Remedy == "" {
		return e.What
	}
	return e.What + " (" + e.Remedy + ")"
}

// LineAndColumn returns the line and the column, in characters, of a byte offset of text. Both begin with 1.
func LineAndColumn(text string, at int) (line, column int) {
	at = min(max(at, 0), len(text))
	before := text[:at]
	begin := strings.LastIndexByte(before, '\n') + 1
	return 1 + strings.Count(before, "\n"), 1 + utf8.RuneCountInString(before[begin:])
}

// Kind is the type of a Token.
type Kind uint8

// Kinds of tokens.
const (
	End    Kind = iota
	Word        // an unquoted name or a keyword
	Name        // a name in double quotes
	Number      // a number, with its original spelling
	Text        // a string in single quotes
	Symbol      // an operator or punctuation, such as <= or (
)

// Token is one lexical token.
type Token struct {
	Kind Kind
	Text string // the token's text; for Name and Text, without the quotes
	At   int    // byte offset of the token's start
	Next int    // byte offset just after the token
}

// String formats the token for an error message.
func (t Token) String() string {
	switch t.Kind {
	case End:
		return "the end"
	case Text:
		return "'" + truncateForMessage(t.Text) + "'"
	case Name:
		return `"` + truncateForMessage(t.Text) + `"`
	}
	return truncateForMessage(t.Text)
}

// truncateForMessage shortens a text for quoting in a message.
func truncateForMessage(s string) string {
	const most = 40
	if utf8.RuneCountInString(s) <= most {
		return s
	}
	return string([]rune(s)[:most]) + "…"
}

// symbols lists the symbols with more than one character. Unsupported symbols are included so that error messages can
// quote them whole.
var symbols = []string{"<=>", "<=", ">=", "<>", "!=", "==", "=<", "=>", "||", "&&", "::", "//", "**", "->", ":="}

// codeFence matches a line that opens or closes a block of code in Markdown.
var codeFence = regexp.MustCompile("^```+[ \t]*[A-Za-z]*[ \t\r]*(\n|$)")

// isCodeFence reports whether a line with only a code fence begins at a byte offset. Statements are often copied with theirs.
func isCodeFence(text string, at int) bool {
	return text[at] == '`' && (at == 0 || text[at-1] == '\n') && codeFence.MatchString(text[at:])
}

// lex cuts text into tokens; the last is End.
func lex(text string) []Token {
	var out []Token
	if !utf8.ValidString(text) {
		at := strings.IndexFunc(text, func(r rune) bool { return r == utf8.RuneError })
		fail(at, "", "the text is not UTF-8")
	}
	at := 0
	add := func(k Kind, s string, next int) {
		out = append(out, Token{k, s, at, next})
		at = next
	}
	for at < len(text) {
		rest := text[at:]
		r, size := utf8.DecodeRuneInString(rest)
		switch {
		case unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b':
			at += size
		case strings.HasPrefix(rest, "--"), isCodeFence(text, at):
			if end := strings.IndexByte(rest, '\n'); end >= 0 {
				at += end
			} else {
				at = len(text)
			}
		case strings.HasPrefix(rest, "/*"):
			end := strings.Index(rest, "*/")
			if end < 0 {
				fail(at, "end it with */", "this comment has no end")
			}
			at += end + 2
		case r == '\'' || r == '"':
			s, n := lexQuoted(rest, at)
			if r == '"' {
				add(Name, s, at+n)
			} else {
				add(Text, s, at+n)
			}
		case r >= '0' && r <= '9' || r == '.' && len(rest) > 1 && rest[1] >= '0' && rest[1] <= '9':
			n := leadingNumberLength(rest)
			if next, _ := utf8.DecodeRuneInString(rest[n:]); isIdentifierLetter(next) {
				end := n + strings.IndexFunc(rest[n:]+" ", func(r rune) bool { return !isIdentifierLetter(r) && !unicode.IsDigit(r) })
				word := rest[:end]
				fail(at, fmt.Sprintf(`put a column of this name in double quotes: "%s"`, truncateForMessage(word)), "%s is not a number", truncateForMessage(word))
			}
			add(Number, rest[:n], at+n)
		case isIdentifierLetter(r):
			n := strings.IndexFunc(rest, func(r rune) bool { return !isIdentifierLetter(r) && !unicode.IsDigit(r) && r != '$' })
			if n < 0 {
				n = len(rest)
			}
			add(Word, rest[:n], at+n)
		default:
			rejectDialectChars(r, rest, at)
			n := size
			for _, s := range symbols {
				if strings.HasPrefix(rest, s) {
					n = len(s)
					break
				}
			}
			add(Symbol, rest[:n], at+n)
		}
	}
	return append(out, Token{End, "", len(text), len(text)})
}

func isIdentifierLetter(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsMark(r) }

// rejectDialectChars rejects characters that other SQL dialects or text editors produce, and suggests the right ones.
func rejectDialectChars(r rune, rest string, at int) {
	switch r {
	case '`':
		name, _, _ := strings.Cut(rest[1:], "`")
		fail(at, fmt.Sprintf(`write "%s"`, truncateForMessage(name)), "a name must be in double quotes, not in backticks")
	case '‘', '’', '‚', '‛', '´':
		fail(at, "write '", "%c is a typographic quote", r)
	case '“', '”', '„', '‟', '«', '»':
		fail(at, "write ' around text", "%c is a typographic quote", r)
	case '–', '—', '−':
		fail(at, "write -", "%c is a dash", r)
	case '[':
		name, _, _ := strings.Cut(rest[1:], "]")
		fail(at, fmt.Sprintf(`write "%s" for a column of this name; there are no lists`, truncateForMessage(strings.TrimSpace(name))), "a name must be in double quotes, not in brackets")
	case '{', '}', '@', '#', '\\', '$', '?':
		fail(at, "leave it out", "%c has no meaning here", r)
	}
	if r < ' ' || r == utf8.RuneError || r == 0x7f {
		fail(at, "leave it out", "control characters are not allowed")
	}
}

// lexQuoted parses the quoted text at the start of rest. It returns the content, and the length including both quotes. A
// doubled quote stands for one quote.
func lexQuoted(rest string, at int) (string, int) {
	quote := rest[0]
	var b strings.Builder
	for i := 1; i < len(rest); i++ {
		if rest[i] != quote {
			b.WriteByte(rest[i])
			continue
		}
		if i+1 < len(rest) && rest[i+1] == quote {
			b.WriteByte(quote)
			i++
			continue
		}
		if quote == '"' && b.Len() == 0 {
			fail(at, "write '' for an empty text", "the quoted name is empty")
		}
		return b.String(), i + 1
	}
	remedy := "end it with '; a quote in text is written twice: 'it''s'"
	if quote == '"' {
		remedy = `end it with "`
	}
	fail(at, remedy, "the quote that begins here has no end")
	return "", 0
}

// leadingNumberLength returns the length of the number that s begins with.
func leadingNumberLength(s string) int {
	digits := func(i int) int {
		for i < len(s) && (s[i] >= '0' && s[i] <= '9' || s[i] == '_' && i > 0 && i+1 < len(s) && s[i+1] >= '0' && s[i+1] <= '9') {
			i++
		}
		return i
	}
	n := digits(0)
	if n < len(s) && s[n] == '.' {
		n = digits(n + 1)
	}
	if n < len(s) && (s[n] == 'e' || s[n] == 'E') {
		i := n + 1
		if i < len(s) && (s[i] == '+' || s[i] == '-') {
			i++
		}
		if end := digits(i); end > i {
			n = end
		}
	}
	return n
}

// fail aborts parsing by panicking with an *Error, which RecoverParseError recovers.
func fail(at int, remedy, what string, args ...any) {
	panic(&Error{At: at, What: fmt.Sprintf(what, args...), Remedy: remedy})
}

// RecoverParseError must be deferred. It recovers from Parser.Fail and stores the error in err.
func RecoverParseError(err *error) {
	switch e := recover().(type) {
	case nil:
	case *Error:
		*err = e
	default:
		panic(e)
	}
}
