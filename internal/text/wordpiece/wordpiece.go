// Package wordpiece splits a text into the pieces of a BERT vocabulary (Devlin et al., NAACL 2019).
package wordpiece

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// Settings describes a tokenizer. A text becomes First, its pieces and Last. The last three fields are the options of
// BERT's normalization.
type Settings struct {
	Pieces       []string `json:"pieces"`  // the vocabulary
	Special      []string `json:"special"` // pieces that are found in the raw text, before anything else
	Unknown      string   `json:"unknown"` // the piece of a word that cannot be split
	First        string   `json:"first"`
	Last         string   `json:"last"`
	Prefix       string   `json:"prefix"`       // the beginning of a piece that continues a word
	LongestWord  int      `json:"longest_word"` // characters of the longest word that is split, at most 1,000
	Lowercase    bool     `json:"lowercase"`
	StripAccents bool     `json:"strip_accents"`
	SplitChinese bool     `json:"split_chinese"`
}

// A Tokenizer is safe for concurrent use.
type Tokenizer struct {
	Settings
	known map[string]bool
}

// New returns the tokenizer with some settings.
func New(s Settings) *Tokenizer {
	t := &Tokenizer{Settings: s, known: make(map[string]bool, len(s.Pieces))}
	for _, piece := range s.Pieces {
		t.known[piece] = true
	}
	return t
}

// Split returns the pieces of a text, between First and Last. It leaves out the later ones, so that there are at most length in all.
func (t *Tokenizer) Split(text string, length int) []string {
	pieces := []string{t.First}
	for text != "" && len(pieces) < length {
		var plain, special string
		plain, special, text = t.cutAtSpecial(text)
		for word := range strings.FieldsSeq(t.normalize(plain)) {
			if pieces = t.appendWord(pieces, word); len(pieces) >= length {
				break
			}
		}
		if special != "" {
			pieces = append(pieces, special)
		}
	}
	return append(pieces[:max(0, min(len(pieces), length-1))], t.Last)
}

// cutAtSpecial cuts a text around its first special piece, which is "" if there is none.
func (t *Tokenizer) cutAtSpecial(text string) (before, special, after string) {
	before = text
	for _, piece := range t.Special {
		if at := strings.Index(text, piece); at >= 0 && (at < len(before) || at == len(before) && len(piece) > len(special)) {
			before, special = text[:at], piece
		}
	}
	return before, special, text[len(before)+len(special):]
}

// normalize cleans a text, and puts spaces around the characters that are words by themselves.
func (t *Tokenizer) normalize(text string) string {
	text = strings.Map(clean, text)
	if t.StripAccents {
		text = norm.NFD.String(text)
	}
	if t.Lowercase {
		text = strings.ToLower(strings.ReplaceAll(text, "İ", "i\u0307")) // the only letter whose lower case has two characters
	}
	var out strings.Builder
	for _, r := range text {
		switch {
		case t.StripAccents && unicode.Is(unicode.Mn, r):
		case isPunctuation(r), t.SplitChinese && unicode.Is(chinese, r):
			out.WriteString(" " + string(r) + " ")
		default:
			out.WriteRune(r)
		}
	}
	return out.String()
}

// clean drops control characters, other than tabs and the ends of lines.
func clean(r rune) rune {
	if r == utf8.RuneError || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Co) && !strings.ContainsRune("\t\n\r", r) {
		return -1
	}
	return r
}

func isPunctuation(r rune) bool {
	return unicode.IsPunct(r) || r < utf8.RuneSelf && unicode.IsSymbol(r)
}

// chinese holds the ideographs that BERT takes for words.
var chinese = &unicode.RangeTable{
	R16: []unicode.Range16{{Lo: 0x3400, Hi: 0x4dbf, Stride: 1}, {Lo: 0x4e00, Hi: 0x9fff, Stride: 1}, {Lo: 0xf900, Hi: 0xfaff, Stride: 1}},
	R32: []unicode.Range32{
		{Lo: 0x20000, Hi: 0x2a6df, Stride: 1}, {Lo: 0x2a700, Hi: 0x2b81f, Stride: 1},
		{Lo: 0x2b920, Hi: 0x2ceaf, Stride: 1}, {Lo: 0x2f800, Hi: 0x2fa1f, Stride: 1},
	},
}

// appendWord appends the longest pieces that make up a word, or Unknown if no pieces do.
func (t *Tokenizer) appendWord(pieces []string, word string) []string {
	if utf8.RuneCountInString(word) > t.LongestWord {
		return append(pieces, t.Unknown)
	}
	start := len(pieces)
	for prefix := ""; word != ""; prefix = t.Prefix {
		piece := prefix + word
		for len(piece) > len(prefix) && !t.known[piece] {
			_, size := utf8.DecodeLastRuneInString(piece)
			piece = piece[:len(piece)-size]
		}
		if len(piece) <= len(prefix) {
			return append(pieces[:start], t.Unknown)
		}
		pieces, word = append(pieces, piece), word[len(piece)-len(prefix):]
	}
	return pieces
}

// IsValid reports whether a tokenizer can use the settings.
func (s *Settings) IsValid() bool {
	return s.LongestWord > 0 && s.LongestWord <= 1000 && len(s.Special) <= 1000 && !slices.Contains(s.Special, "")
}
