package file

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
)

// codePage is a legacy (pre-Unicode) encoding that a file may use.
type codePage struct {
	name string
	enc  encoding.Encoding
	// letters holds the non-ASCII letters of each language that uses the encoding. If nonLatin is set, whole words
	// consist of these letters, and they are listed by decreasing frequency.
	letters  []string
	nonLatin bool
	word     string // a sample word from the file, decoded with this code page
}

var codePageList = []codePage{
	{name: "windows-1251", enc: charmap.Windows1251, nonLatin: true, letters: []string{"оеаинтсрвлкмдпуяызьбгчйхжшюцщэфъё", "оанівитерсклдупмзяьбгйчхжцїюєфшщґ"}},
	{name: "koi8-r", enc: charmap.KOI8R, nonLatin: true, letters: []string{"оеаинтсрвлкмдпуяызьбгчйхжшюцщэфъё"}},
	{name: "ibm866", enc: charmap.CodePage866, nonLatin: true, letters: []string{"оеаинтсрвлкмдпуяызьбгчйхжшюцщэфъё"}},
	{name: "windows-1253", enc: charmap.Windows1253, nonLatin: true, letters: []string{"αοιετσνηυρπκμλςωάίόέήύγδώχθφβξζψϊΐϋΰ"}},
	{name: "windows-1255", enc: charmap.Windows1255, nonLatin: true, letters: []string{"יוהלאמרתבשנכדחקעםפטגןזסצךףץ"}},
	{name: "windows-1256", enc: charmap.Windows1256, nonLatin: true, letters: []string{"اليمونرتبةعدسفهكقأحجشطصىخإزضغذئءثظؤآپچژگ"}},
	{name: "windows-1250", enc: charmap.Windows1250, letters: []string{"ąćęłńóśźż", "áčďéěíňóřšťúůýž", "áäčďéíĺľňóôŕšťúýž", "áéíóöőúüű", "čćđšž", "ăâîşţ"}},
	{name: "macintosh", enc: charmap.Macintosh, letters: []string{"äöüß", "éèêàâçùûôîïëœ", "áéíóúñü", "ãõçáéíóúâêôà"}},
	{name: "windows-1254", enc: charmap.Windows1254, letters: []string{"çğıiöşüâîû"}},
	{name: "windows-1257", enc: charmap.Windows1257, letters: []string{"ąčęėįšųūž", "āčēģīķļņšūž", "äõöüšž"}},
}

// codePages returns the legacy encodings that sample may be in. It returns a single one if the letters are unambiguous.
// The caller has already ruled out Western European text.
func codePages(sample []byte) (pages []codePage) {
	words := nonASCIIWords(sample)
	if len(words) == 0 {
		return nil
	}
	for _, w := range words {
		if string(w) == "z\xb3" { // "zł", the Polish currency symbol
			for _, p := range codePageList {
				if p.name == "windows-1250" {
					p.word = p.decode(w)
					return []codePage{p}
				}
			}
		}
	}
	if pages = matchingEastAsianEncodings(words); len(pages) > 0 {
		return pages
	}
	// Each letter of a language is about 7/6 times as frequent as the next most frequent one. Encodings whose sums of
	// letter frequency ranks differ by less than margin are treated as equally plausible (within a factor of about a
	// hundred).
	const margin = 42
	best := 0
	for _, p := range codePageList {
		places := -1
		for _, letters := range p.letters {
			if n, ok := p.sumLetterFrequencyRanks(words, letters); ok && (places < 0 || n < places) {
				places = n
			}
		}
		if places < 0 || len(pages) > 0 && places > best+margin {
			continue
		}
		if len(pages) > 0 && places < best-margin {
			pages = nil
		}
		if len(pages) == 0 || places < best {
			best = places
		}
		p.word = p.decode(words[0])
		pages = append(pages, p)
	}
	return pages
}

// nonASCIIWords returns up to a thousand distinct words of b that contain non-ASCII bytes.
func nonASCIIWords(b []byte) (words [][]byte) {
	seen := map[string]bool{}
	for _, w := range bytes.FieldsFunc(b, func(r rune) bool {
		return r < 0x80 && !unicode.IsLetter(r) && r != '@' && r != '[' && r != '\\' && r != ']' && r != '^' && r != '_' && r != '`' && r != '{' && r != '|' && r != '}' && r != '~'
	}) {
		plain := true
		for _, c := range w {
			plain = plain && c < 0x80
		}
		if !plain && !seen[string(w)] && len(words) < 1000 {
			seen[string(w)] = true
			words = append(words, w)
		}
	}
	return words
}

func (p *codePage) decode(word []byte) string {
	s, err := p.enc.NewDecoder().Bytes(word)
	if err != nil || bytes.ContainsRune(s, utf8.RuneError) {
		return ""
	}
	return string(s)
}

// sumLetterFrequencyRanks decodes the words with code page p, and sums the frequency ranks of their non-ASCII letters. The argument
// letters lists a language's letters by rank. ok is false if the words do not fit the language: too many have foreign
// letters or inner capitals, or their letters are too rare.
func (p *codePage) sumLetterFrequencyRanks(words [][]byte, letters string) (sum int, ok bool) {
	all, odd := 0, 0
	for _, w := range words {
		n, at := p.countRankedLetters(w, letters)
		all, sum, odd = all+n, sum+at, odd+boolToInt(n == 0)
	}
	if all < 3 || 20*odd > len(words) {
		return 0, false
	}
	return sum, !p.nonLatin || sum <= 13*all
}

// countRankedLetters returns the number of non-ASCII letters in a word and the sum of their frequency ranks. Both are 0 if the word
// does not fit the language.
func (p *codePage) countRankedLetters(word []byte, letters string) (all, places int) {
	text := []rune(p.decode(word))
	for i, r := range text {
		small := unicode.ToLower(r)
		at := strings.IndexRune(letters, small)
		inside := i > 0 && unicode.IsLetter(text[i-1])
		last := i == len(text)-1 || !unicode.IsLetter(text[i+1])
		switch {
		case r < 0x80 && p.nonLatin && unicode.IsLetter(r), at < 0 && r >= 0x80 && (unicode.IsLetter(r) || unicode.IsMark(r) || unicode.IsControl(r)):
			return 0, 0
		case r >= 0x80 && !unicode.IsLetter(r) && inside && !last && r != '’' && r != '–':
			return 0, 0 // reject a word that has a symbol inside it
		case inside && r != small && unicode.IsLower(text[i-1]), r == 'ς' && !last, r == 'σ' && last && inside:
			return 0, 0
		case at >= 0 && r >= 0x80:
			all++
			if p.nonLatin {
				places += utf8.RuneCountInString(letters[:at])
			}
		}
	}
	return all, places
}

// matchingEastAsianEncodings returns the double-byte East Asian encodings that fit the words. It decides by the byte ranges, because
// each encoding's table begins with the most common characters.
func matchingEastAsianEncodings(words [][]byte) []codePage {
	japan := codePage{name: "shift_jis", enc: japanese.ShiftJIS}
	taiwan := codePage{name: "big5", enc: traditionalchinese.Big5}
	china := codePage{name: "gbk", enc: simplifiedchinese.GBK}
	korea := codePage{name: "euc-kr", enc: korean.EUCKR}
	share := func(p *codePage, is func(r rune) bool) (part float64, distinct int) {
		seen := map[rune]bool{}
		all, hits, latin := 0, 0, 0
		for _, w := range words {
			text := p.decode(w)
			if text == "" {
				return 0, 0
			}
			for _, r := range text {
				latin += boolToInt(r < 0x80 && unicode.IsLetter(r))
				if r >= 0x80 {
					all++
					hits += boolToInt(is(r))
					seen[r] = true
				}
			}
		}
		if latin > all { // mostly Latin letters, so this is accented text in a single-byte encoding
			return 0, 0
		}
		return float64(hits) / float64(max(1, all)), len(seen)
	}
	kana := func(r rune) bool { return r >= 0x3040 && r <= 0x30FF }
	hangul := func(r rune) bool { return r >= 0xAC00 && r <= 0xD7A3 }
	// commonIn returns a test for characters whose first byte in encoding p is in [from, to]. East Asian encodings put
	// their common characters in such a range.
	commonIn := func(p *codePage, from, to byte) func(r rune) bool {
		return func(r rune) bool {
			b, err := p.enc.NewEncoder().Bytes([]byte(string(r)))
			return err == nil && len(b) == 2 && b[0] >= from && b[0] <= to
		}
	}
	hiragana, _ := share(&japan, kana)
	kanji, _ := share(&japan, commonIn(&japan, 0x81, 0x97))
	korean, different := share(&korea, hangul)
	chinese, _ := share(&china, commonIn(&china, 0xA1, 0xD7))
	taiwanese, _ := share(&taiwan, commonIn(&taiwan, 0xA1, 0xC6))
	old, _ := share(&taiwan, commonIn(&taiwan, 0xA4, 0xAF)) // characters with few strokes, which are the most common
	var pages []codePage
	add := func(p codePage) {
		p.word = p.decode(words[0])
		pages = append(pages, p)
	}
	switch {
	case hiragana > 0.2 && kanji > 0.95 || kanji == 1 && chinese < 0.5 && taiwanese < 0.9:
		add(japan)
	case korean > 0.95 && different >= 12:
		add(korea)
	case taiwanese > 0.95 && old > 0.3 && chinese < 0.9:
		add(taiwan)
	case chinese > 0.9 && korean < 0.9:
		add(china)
	case chinese > 0.9 && korean > 0.9:
		add(china)
		add(korea)
	}
	return pages
}
