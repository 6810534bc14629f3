package expr

import (
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tidemill/tidemill/internal/text/zone"
)

var textFunctions = map[string]func(string) string{
	"LOWER": strings.ToLower, "UPPER": func(s string) string { return strings.ReplaceAll(strings.ToUpper(s), "ß", "ẞ") },
	"TRIM": func(s string) string {
		return strings.TrimFunc(s, func(r rune) bool { return unicode.Is(unicode.Zs, r) })
	},
}

func mapTextsInstruction(x, to int, f func(string) string) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorTexts, vectorTexts)
		for i := range z {
			if !e.reserveTextBytes(len(v[i])) {
				return
			}
			z[i] = f(v[i])
		}
	}
}

// concatInstruction concatenates the texts of several registers.
func concatInstruction(parts []int, to int) instruction {
	return func(e *Evaluator) {
		z := e.propagateNulls(parts, to)
		for i := range resize(&z.texts, e.n) {
			size := 0
			for _, p := range parts {
				size += len(e.regs[p].texts[i])
			}
			if !e.reserveTextBytes(size) {
				return
			}
			var b strings.Builder
			b.Grow(size)
			for _, p := range parts {
				b.WriteString(e.regs[p].texts[i])
			}
			z.texts[i] = b.String()
		}
	}
}

// propagateNulls marks a row of the destination register as null if that row is null in any of args. It returns the
// destination register.
func (e *Evaluator) propagateNulls(args []int, to int) *vector {
	z := &e.regs[to]
	null := resize(&z.null, e.n)
	clear(null)
	for _, a := range args {
		for i, n := range e.regs[a].null[:e.n] {
			null[i] |= n
		}
	}
	return z
}

func lengthInstruction(x, to int) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorTexts, vectorInts)
		for i := range z {
			z[i] = int64(utf8.RuneCountInString(v[i]))
		}
	}
}

func likeInstruction(x, y, to int) instruction {
	return func(e *Evaluator) {
		a, b, z, null := binaryOperandsAndResult(e, x, y, to, vectorTexts, vectorBools)
		for i := range z {
			matches, ok := matchLikePattern(a[i], b[i])
			z[i] = boolToByte(matches)
			if !ok && null[i] == 0 {
				null[i] = isInvalid
			}
		}
	}
}

// likeSteps limits the cost of matching a LIKE pattern: it is the number of comparisons allowed per byte of text and
// pattern.
const likeSteps = 256

// matchLikePattern reports whether s matches a LIKE pattern, in which % matches any characters and _ matches one. ok is false if it
// gave up. That can happen only if a part of the pattern after a % contains _ and has about likeSteps bytes or more.
func matchLikePattern(s, pattern string) (matches, ok bool) {
	star, from := -1, 0 // position in pattern after the last %, and position in s of the current attempt
	i, k := 0, 0
	for steps := likeSteps * (len(s) + len(pattern)); i < len(s); steps-- {
		if steps < 0 {
			return false, false
		}
		if k < len(pattern) && pattern[k] == '%' {
			k++
			star, from = k, i
			// A part without _ is found in linear time. Taking its first match leaves the most text for the remaining
			// parts.
			part, _, more := strings.Cut(pattern[k:], "%")
			if part == "" || !utf8.RuneStart(part[0]) || strings.Contains(part, "_") {
				continue
			}
			if !more {
				return strings.HasSuffix(s[i:], part), true
			}
			at := strings.Index(s[i:], part)
			if at < 0 {
				return false, true
			}
			i, k = i+at+len(part), k+len(part)
			continue
		}
		if k < len(pattern) && (pattern[k] == '_' || pattern[k] == s[i]) {
			size := 1
			if pattern[k] == '_' {
				_, size = utf8.DecodeRuneInString(s[i:])
			}
			i += size
			k++
			continue
		}
		if star < 0 {
			return false, true
		}
		_, size := utf8.DecodeRuneInString(s[from:])
		from += size
		i, k = from, star
	}
	return strings.Trim(pattern[k:], "%") == "", true
}

func substringInstruction(args []int, to int) instruction {
	return func(e *Evaluator) {
		z := e.propagateNulls(args, to)
		out := resize(&z.texts, e.n)
		for i := range out {
			count := int64(math.MaxInt32)
			if len(args) > 2 {
				count = e.regs[args[2]].ints[i]
			}
			s := e.regs[args[0]].texts[i]
			if !e.reserveTextBytes(len(s)) {
				return
			}
			out[i] = substring(s, e.regs[args[1]].ints[i], count)
		}
	}
}

// substring returns count characters of s, starting at the given position. Positions count from 1, or from the end if
// they are negative. A negative count takes the characters before the position. Positions outside the text count
// towards count, but yield no characters.
func substring(s string, from, count int64) string {
	const far = math.MaxInt32
	from, count = max(-far, min(far, from)), max(-far, min(far, count))
	n := int64(utf8.RuneCountInString(s))
	if from < 0 {
		from += n + 1
	}
	begin, end := from-1, from-1+count
	if count < 0 {
		begin, end = end, begin
	}
	begin, end = max(0, begin), min(n, end)
	if begin >= end {
		return ""
	}
	if int64(len(s)) == n {
		return s[begin:end]
	}
	return string([]rune(s)[begin:end])
}

const (
	second = 1_000_000 // times are in microseconds
	day    = 86_400 * second
)

func epochSecondsInstruction(x, to int) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorInts, vectorFloats)
		for i := range z {
			z[i] = float64(v[i]) / second
		}
	}
}

func extractInstruction(x, to int, part string) instruction {
	return func(e *Evaluator) {
		v, z, _ := unaryOperandAndResult(e, x, to, vectorInts, vectorInts)
		for i := range z {
			z[i] = extractTimePart(v[i], part)
		}
	}
}

// extractTimePart returns a part of a time in UTC.
func extractTimePart(micros int64, part string) int64 {
	days, rest := micros/day, micros%day
	if rest < 0 {
		days, rest = days-1, rest+day
	}
	switch part {
	case "HOUR":
		return rest / (3600 * second)
	case "MINUTE":
		return rest / (60 * second) % 60
	case "SECOND":
		return rest / second % 60
	case "DOW": // 1 January 1970 was a Thursday
		return ((days+4)%7 + 7) % 7
	case "ISODOW":
		return ((days+3)%7+7)%7 + 1
	}
	t := time.Unix(days*86_400, 0).UTC()
	switch part {
	case "YEAR":
		return int64(t.Year())
	case "QUARTER":
		return int64(t.Month()+2) / 3
	case "MONTH":
		return int64(t.Month())
	case "WEEK":
		_, week := t.ISOWeek()
		return int64(week)
	case "DAY":
		return int64(t.Day())
	}
	return int64(t.YearDay())
}

// castInstruction returns the step that converts the values of register x from one type to another.
func castInstruction(x, to int, from, typ Type) instruction {
	switch {
	case from == BigInt && typ == Double:
		return conversionInstruction(x, to, vectorInts, vectorFloats, func(v int64) (float64, bool) { return float64(v), true })
	case from == BigInt && typ == Boolean:
		return conversionInstruction(x, to, vectorInts, vectorBools, func(v int64) (uint8, bool) { return boolToByte(v != 0), true })
	case from == BigInt:
		return conversionInstruction(x, to, vectorInts, vectorTexts, func(v int64) (string, bool) { return strconv.FormatInt(v, 10), true })
	case from == Double && typ == BigInt:
		return conversionInstruction(x, to, vectorFloats, vectorInts, roundToInt)
	case from == Double && typ == Boolean:
		return conversionInstruction(x, to, vectorFloats, vectorBools, func(v float64) (uint8, bool) { return boolToByte(v != 0), true })
	case from == Double:
		return conversionInstruction(x, to, vectorFloats, vectorTexts, func(v float64) (string, bool) { return formatNumber(v), true })
	case from == Boolean && typ == BigInt:
		return conversionInstruction(x, to, vectorBools, vectorInts, func(v uint8) (int64, bool) { return int64(v), true })
	case from == Boolean && typ == Double:
		return conversionInstruction(x, to, vectorBools, vectorFloats, func(v uint8) (float64, bool) { return float64(v), true })
	case from == Boolean:
		return conversionInstruction(x, to, vectorBools, vectorTexts, func(v uint8) (string, bool) { return strconv.FormatBool(v == 1), true })
	case from == Timestamp:
		return conversionInstruction(x, to, vectorInts, vectorTexts, func(v int64) (string, bool) {
			return time.UnixMicro(v).UTC().Format("2006-01-02 15:04:05.999999"), true
		})
	case typ == BigInt:
		return conversionInstruction(x, to, vectorTexts, vectorInts, func(s string) (int64, bool) {
			s = strings.TrimSpace(s)
			if v, err := strconv.ParseInt(s, 10, 64); err == nil {
				return v, true
			}
			f, ok := parseNumber(s)
			if !ok {
				return 0, false
			}
			return roundHalfAwayFromZero(f)
		})
	case typ == Double:
		return conversionInstruction(x, to, vectorTexts, vectorFloats, func(s string) (float64, bool) { return parseNumber(strings.TrimSpace(s)) })
	case typ == Boolean:
		return conversionInstruction(x, to, vectorTexts, vectorBools, func(s string) (uint8, bool) {
			switch strings.ToLower(strings.TrimSpace(s)) {
			case "true", "t", "yes", "y", "1":
				return 1, true
			case "false", "f", "no", "n", "0":
				return 0, true
			}
			return 0, false
		})
	}
	return parseTimeInstruction(x, to, false)
}

// parseTimeInstruction casts texts to times. If readsDigits is true, 20260301 is a date.
func parseTimeInstruction(x, to int, readsDigits bool) instruction {
	return conversionInstruction(x, to, vectorTexts, vectorInts, func(s string) (int64, bool) {
		t, _, err := zone.ParseText(strings.TrimSpace(s), readsDigits)
		return t.UnixMicro(), err == nil
	})
}

func conversionInstruction[X, Z any](x, to int, ofX func(*vector) *[]X, ofZ func(*vector) *[]Z, f func(X) (Z, bool)) instruction {
	return func(e *Evaluator) {
		v, z, null := unaryOperandAndResult(e, x, to, ofX, ofZ)
		for i := range z {
			var ok bool
			if z[i], ok = f(v[i]); !ok && null[i] == 0 {
				null[i] = isInvalid
			}
		}
	}
}

// roundToInt rounds to the nearest integer, with halves to even. It reports false if the result does not fit an int64.
func roundToInt(v float64) (int64, bool) {
	r := math.RoundToEven(v)
	if !(r >= math.MinInt64 && r < math.MaxInt64) {
		return 0, false
	}
	return int64(r), true
}

// parseNumber reads a decimal number.
func parseNumber(s string) (float64, bool) {
	if strings.ContainsAny(s, "xXpP_nN") { // reject hexadecimal numbers, infinities and NaN
		return 0, false
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil && f-f == 0
}

// formatNumber formats a number with the fewest digits that identify it, such as 1.0, 0.25 or 1e+16.
func formatNumber(v float64) string { return formatFloat(v, 64) }

func formatFloat(v float64, bits int) string {
	if a := math.Abs(v); a != 0 && (a < 1e-4 || a >= 1e16) {
		return strconv.FormatFloat(v, 'e', -1, bits)
	}
	s := strconv.FormatFloat(v, 'f', -1, bits)
	if !strings.Contains(s, ".") {
		s += ".0"
	}
	return s
}
