package numtext

import "strconv"

// Base64Detector detects a column of decimals in base64, as Kafka Connect writes them in JSON. The zero value has seen no
// values.
type Base64Detector struct {
	values, padded, odd int
	not                 bool
}

// Add adds a text value.
func (b *Base64Detector) Add(text []byte) {
	if b.not || len(text) == 0 {
		return
	}
	digits := text
	for len(digits) > max(2, len(text)-2) && digits[len(digits)-1] == '=' {
		digits = digits[:len(digits)-1]
	}
	b.not = len(text)%4 != 0 || len(text) > len("eight bytes=")
	innerUpper, lower, symbol := false, false, false
	for i, c := range digits {
		switch {
		case c >= 'A' && c <= 'Z':
			innerUpper = innerUpper || i > 0
		case c >= 'a' && c <= 'z':
			lower = true
		case c == '+' || c == '/':
			symbol = true
		case c < '0' || c > '9':
			b.not = true
			return
		}
	}
	b.values++
	if len(digits) < len(text) {
		b.padded++
	} else if len(text) == 4 && innerUpper && (lower || symbol) {
		b.odd++
	}
}

// LooksLikeEncodedDecimals reports whether the values look like such decimals. All must be short texts in base64. Some must end in
// padding, or half of at least 20 must have four characters in a mix of cases that words do not have.
func (b *Base64Detector) LooksLikeEncodedDecimals() bool {
	return !b.not && (b.padded > 0 || b.values >= 20 && 2*b.odd >= b.values)
}

// Base64Notice returns the notice for a column of which Base64Detector.LooksLikeEncodedDecimals is true.
func Base64Notice(column string) string {
	return "column " + strconv.Quote(column) + " looks like decimals in base64, and is read as text. If Debezium writes it, set the connector's decimal.handling.mode to string or double"
}
