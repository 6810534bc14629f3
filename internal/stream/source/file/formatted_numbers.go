package file

import (
	"bytes"
	"math"
	"strconv"
	"strings"
)

// currencies lists the symbols and codes that may precede or follow an amount of money.
var currencies = []string{"US$", "A$", "C$", "R$", "$", "€", "£", "¥", "₹", "₽", "₺", "₩", "₴", "฿", "₫", "円", "元", "원", "Ft", "zł", "Kč", "kr.", "kr", "Kr", "Fr.", "EUR", "USD", "GBP", "CHF", "JPY", "CNY", "SEK", "NOK", "DKK", "PLN", "CZK", "INR", "CAD", "AUD", "BRL"}

// numberNotation describes the formatting around and between the digits of a number.
type numberNotation struct {
	money, percent bool
	symbol         string // the currency or the percent sign; "" if there is none
	spaced         bool   // digits are grouped by plain spaces, as in a telephone number
	power          bool   // the form is digits, e, digits (such as 10e1), which could also be a code
}

// appendPlainNumber converts the formatted number b to plain notation (-1234.5) and appends it to dst. mark is b's decimal
// mark. It accepts forms such as $1,234.50, 1.234,50 €, 12 %, (12.5), 12- and 1 234. ok is false for anything else.
func appendPlainNumber(dst, b []byte, mark byte) (out []byte, fig numberNotation, ok bool) {
	b = trimSpaces(b)
	if bytes.IndexByte(b, 0xEF) >= 0 {
		var wide [48]byte
		b = appendFullWidthAsASCII(wide[:0], b)
	}
	negative := false
	if n := len(b); n > 2 && b[0] == '(' && b[n-1] == ')' {
		b, negative = trimSpaces(b[1:n-1]), true
	}
	signed := negative
	for again := true; again; {
		again = false
		if rest, minus, found := cutSign(b); found && !signed {
			b, negative, signed, again = trimSpaces(rest), minus, true, true
		}
		if rest, symbol := cutCurrency(b, false); symbol != "" && !fig.money {
			b, fig.money, fig.symbol, again = rest, true, symbol, true
		}
	}
	if rest, symbol := cutCurrency(b, true); symbol != "" && !fig.money {
		b, fig.money, fig.symbol = rest, true, symbol
	}
	if n := len(b); n > 1 && b[n-1] == '%' && !fig.money {
		b, fig.percent, fig.symbol = trimSpaces(b[:n-1]), true, "%"
	}
	if n := len(b); n > 1 && b[n-1] == '-' && !signed {
		b, negative = b[:n-1], true
	}
	if negative {
		dst = append(dst, '-')
	}
	digits, group := 0, -1 // group counts the digits since the last thousands separator; -1 before the first one
	pairs := false         // whether the groups before the last have two digits, as in Indian notation
	var by string
	i := 0
	for i < len(b) {
		if b[i] >= '0' && b[i] <= '9' {
			dst = append(dst, b[i])
			digits++
			if group >= 0 {
				group++
			}
			i++
			continue
		}
		sep := separatorOfThousands(b[i:], mark)
		if sep == "" {
			break
		}
		switch {
		case digits == 0 || group < 0 && digits > 3 || group >= 0 && sep != by:
			return dst, fig, false
		case group == 2 && sep == "," && (pairs || digits < 5):
			pairs = true
		case group >= 0 && (group != 3 || pairs):
			return dst, fig, false
		}
		by, group = sep, 0
		fig.spaced = sep == " "
		i += len(sep)
	}
	if group >= 0 && group != 3 {
		return dst, fig, false
	}
	whole := i == len(b)
	if i < len(b) && b[i] == mark {
		dst = append(dst, '.')
		for i++; i < len(b) && b[i] >= '0' && b[i] <= '9'; i++ {
			dst = append(dst, b[i])
			digits++
		}
	}
	if digits == 0 {
		return dst, fig, false
	}
	if i < len(b) && (b[i] == 'e' || b[i] == 'E') {
		fig.power = whole || digits == i
		dst = append(dst, 'e')
		i++
		if i < len(b) && (b[i] == '+' || b[i] == '-') {
			fig.power = false
			dst = append(dst, b[i])
			i++
		}
		from := i
		for ; i < len(b) && b[i] >= '0' && b[i] <= '9'; i++ {
			dst = append(dst, b[i])
		}
		if i == from {
			return dst, fig, false
		}
	}
	return dst, fig, i == len(b)
}

// appendFullWidthAsASCII appends b to dst, with full-width characters replaced by their ASCII equivalents.
func appendFullWidthAsASCII(dst, b []byte) []byte {
	for i := 0; i < len(b); i++ {
		if b[i] == 0xEF && i+2 < len(b) {
			if r := rune(b[i]&0x0F)<<12 | rune(b[i+1]&0x3F)<<6 | rune(b[i+2]&0x3F); r >= 0xFF01 && r <= 0xFF5E {
				dst = append(dst, byte(r-0xFF01+'!'))
				i += 2
				continue
			}
		}
		dst = append(dst, b[i])
	}
	return dst
}

// separatorOfThousands returns the thousands separator at the start of b, or "". The decimal mark is never a thousands
// separator.
func separatorOfThousands(b []byte, mark byte) string {
	for _, s := range [...]string{",", ".", "'", "’", " ", "\u00a0", "\u202f"} {
		if s[0] != mark && len(b) >= len(s) && string(b[:len(s)]) == s {
			return s
		}
	}
	return ""
}

func cutSign(b []byte) (rest []byte, minus, found bool) {
	switch {
	case len(b) > 1 && (b[0] == '-' || b[0] == '+'):
		return b[1:], b[0] == '-', true
	case len(b) > 3 && (string(b[:3]) == "−" || string(b[:3]) == "–"):
		return b[3:], true, true
	}
	return b, false, false
}

// cutCurrency removes a currency symbol from the beginning of b, or from its end if end is true. symbol is "" if there is none.
func cutCurrency(b []byte, end bool) (rest []byte, symbol string) {
	if len(b) < 2 {
		return b, ""
	}
	if c := b[0]; !end && c >= '0' && c <= '9' {
		return b, ""
	}
	if c := b[len(b)-1]; end && c >= '0' && c <= '9' {
		return b, ""
	}
	for _, c := range currencies {
		switch {
		case len(b) <= len(c):
		case !end && string(b[:len(c)]) == c:
			return trimSpaces(b[len(c):]), c
		case end && string(b[len(b)-len(c):]) == c:
			return trimSpaces(b[:len(b)-len(c)]), c
		}
	}
	return b, ""
}

// trimSpaces removes surrounding white space, including non-breaking spaces.
func trimSpaces(b []byte) []byte {
	if n := len(b); n == 0 || b[0] > ' ' && b[0] < 0x80 && b[n-1] > ' ' && b[n-1] < 0x80 {
		return b
	}
	return bytes.TrimSpace(b)
}

// isDigitIdentifier reports whether b is a string of digits that would lose information as an integer: one with leading zeros,
// or a telephone number with a plus.
func isDigitIdentifier(b []byte) bool {
	plus := len(b) > 0 && b[0] == '+'
	if plus {
		b = b[1:]
	}
	digits := 0
	for _, c := range b {
		switch {
		case c >= '0' && c <= '9':
			digits++
		case c != ' ':
			return false
		}
	}
	return digits > 1 && b[0] == '0' || plus && digits >= 7
}

// floatPreservesDigits reports whether v, a float64, preserves every digit of the integer b. It returns true if b is not an integer,
// because rounding is acceptable for measurements.
func floatPreservesDigits(b []byte, v float64) bool {
	if math.Abs(v) < 1<<53 || !isIntegerText(b) {
		return true
	}
	return strings.TrimLeft(unsafeString(b), "+") == strconv.FormatFloat(v, 'f', -1, 64)
}
