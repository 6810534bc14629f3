package logtemplate

import "strings"

// This file recognizes values by their own shape. A function named match… returns the length of the value at the start of
// its argument, or 0.

const (
	minIDBytes  = 20 // a word of letters and digits is an id from this length on, and a number below it
	minHexBytes = 8  // a word of the letters a to f is a number from this length on
	maxGroups   = 64 // groups of a SHA-512 fingerprint; the limit keeps the time linear
)

// classifyWord returns the mask for a word with decimal or only hexadecimal digits, and the number of bytes to keep before the
// mask. The mask is "" if the word is kept. The word begins with the given number of letters.
func classifyWord(word string, letters int) (keep int, mask string) {
	var k keyword
	switch string(k.lower(word)) {
	case "ssh1", "ssh2", "ipv4", "ipv6", "md5", "sha1", "sha256", "sha512", "ed25519", "pop3", "http2", "utf8", "x11", "ext3", "ext4":
		return 0, ""
	}
	switch {
	case len(word) >= minIDBytes && span(word, digit) < len(word):
		return 0, maskID
	case span(word, hex) < len(word) && letters+span(word[letters:], digit) == len(word): // a numbered name, such as eth0
		return letters, maskNumber
	}
	return 0, maskNumber
}

// isCalendarWord reports whether a word is the month or the weekday in a date. rest follows the word.
func isCalendarWord(word, rest string) bool {
	if word[0] > 'Z' || len(word) > len("September") {
		return false
	}
	switch word {
	case "Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday":
		rest = strings.TrimLeft(rest, ", ")
		return is(rest, 0, digit) || isMonth(rest[:span(rest, letter)])
	}
	return isMonth(word) && is(strings.TrimLeft(rest, " /-"), 0, digit)
}

func isHalfOfDay(word string) bool {
	return word == "AM" || word == "PM" || word == "am" || word == "pm"
}

func isMonth(word string) bool {
	switch word {
	case "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
		"January", "February", "March", "April", "June", "July", "August", "September", "October", "November", "December":
		return true
	}
	return false
}

// matchName matches a URL, an e-mail address, a host name, or a path that begins with a letter. The first run bytes of s are
// letters, digits and namePunctuation.
func matchName(s string, run int) (int, string) {
	switch rest := s[run:]; {
	case strings.HasPrefix(rest, "://"):
		return valueLength(s, closing), maskURL
	case run == 1 && strings.HasPrefix(rest, `:\`):
		return valueLength(s, closing), maskPath
	case has(rest, 0, '@'):
		domain := strings.TrimRight(rest[1:1+span(rest[1:], letter|digit|namePunctuation)], ".")
		if is(domain, 0, letter) || isHostName(domain) || matchIPv4(domain) > 0 {
			return run + 1 + len(domain), maskEmail
		}
	case has(rest, 0, '/') && is(s, 0, letter):
		second := span(rest[1:], letter|digit|namePunctuation)
		if second > 0 && has(rest, 1+second, '/') && !is(rest, 1, digit) { // one slash is common in words, as in I/O
			return valueLength(s, closing), maskPath
		}
	}
	if name := strings.TrimRight(s[:run], "."); isHostName(name) {
		return len(name) + matchPort(s[len(name):]), maskAddress
	}
	return 0, ""
}

// isHostName tells a dotted host name from the name of a file, a service or a class, by its first and last labels.
func isHostName(name string) bool {
	dot := strings.LastIndexByte(name, '.')
	last := name[dot+1:]
	if dot < 1 || len(last) < 2 || span(last, letter) < len(last) {
		return false
	}
	var k keyword
	lower := k.lower(last)
	switch string(lower) {
	case "com", "net", "org", "edu", "gov", "mil", "int", "info", "biz", "arpa", "xyz", "top", "online", "site", "cloud", "dev", "app",
		"local", "localdomain", "lan", "internal", "corp", "example", "test", "invalid":
		return true
	case "go", "py", "js", "rb", "sh", "so", "gz", "db", "ko", "service", "socket", "scope", "slice", "mount", "timer", "target":
		return false
	}
	if len(last) == 2 { // a country
		return last[0]&' ' == last[1]&' '
	}
	switch first, _, _ := strings.Cut(name, "."); first {
	case "com", "org", "net", "java", "kernel":
		return false
	default:
		return len(first) < dot && last == string(lower)
	}
}

// matchDigits matches an address, a UUID, a date or a time of day that begins with a decimal or hexadecimal digit.
func matchDigits(s string) (int, string) {
	n := span(s, hex)
	if n == 0 || n == len(s) {
		return 0, ""
	}
	switch s[n] {
	case '.':
		if length := matchIPv4(s); length > 0 {
			return length + matchPort(s[length:]), maskAddress
		}
		return matchShape(s, "xxxx.xxxx.xxxx"), maskAddress
	case ':':
		if length, mask := matchColonGroups(s); length > 0 {
			return length, mask
		}
		return max(matchShape(s, "99:99:99*"), matchShape(s, "9:99:99*")), maskTime
	case '-':
		if length := matchShape(s, "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"); length > 0 {
			return length, maskID
		}
		if length := matchShape(s, "xx-xx-xx-xx-xx-xx"); length > 0 {
			return length, maskAddress
		}
		return matchShape(s, "9999-99-99*"), maskTime
	case '/':
		return matchShape(s, "9999/99/99"), maskTime
	}
	return 0, ""
}

// matchPunctuatedValue matches a path or an IPv6 address that begins with punctuation.
func matchPunctuatedValue(s string) (int, string) {
	switch s[0] {
	case '/':
		if length := matchIPv4(s[1:]); length > 0 { // as Java prints an address
			return 1 + length + matchPort(s[1+length:]), maskAddress
		}
		return valueLength(s, closing), maskPath
	case '.', '~', '\\':
		if has(s, 1, '/') || strings.HasPrefix(s, "../") || strings.HasPrefix(s, `\\`) {
			return valueLength(s, closing), maskPath
		}
	case ':':
		return matchColonGroups(s)
	case '[':
		if length, mask := matchColonGroups(s[1:]); mask == maskAddress && has(s, 1+length, ']') {
			if port := matchPort(s[length+2:]); port > 0 {
				return length + 2 + port, maskAddress
			}
		}
	}
	return 0, ""
}

// matchShape matches a fixed shape that no letter or digit follows. In shape, 9 stands for a decimal digit, x for a hexadecimal
// digit, and * for any number of letters and digits.
func matchShape(s, shape string) int {
	for i := range len(shape) {
		switch c := shape[i]; {
		case c == '*':
			return i + span(s[i:], letter|digit)
		case c == '9' && is(s, i, digit), c == 'x' && is(s, i, hex), c != 'x' && has(s, i, c):
		default:
			return 0
		}
	}
	if is(s, len(shape), letter|digit) {
		return 0
	}
	return len(shape)
}

func matchIPv4(s string) int {
	n := 0
	for part := range 4 {
		if part > 0 {
			if !has(s, n, '.') {
				return 0
			}
			n++
		}
		digits := span(s[n:], digit)
		if digits == 0 || digits > 3 {
			return 0
		}
		n += digits
	}
	if is(s, n, letter) {
		return 0
	}
	return n
}

// matchPort matches the port or the prefix length after an address, in the forms :22, .22, #22 and /24.
func matchPort(s string) int {
	if !is(s, 1, digit) || strings.IndexByte(":.#/", s[0]) < 0 {
		return 0
	}
	n := 1 + span(s[1:], digit)
	if is(s, n, letter) || s[0] == ':' && matchIPv4(s[1:]) > 0 {
		return 0
	}
	return n
}

// matchColonGroups matches hexadecimal groups between colons: an IPv6 address, a MAC address or a key's fingerprint.
func matchColonGroups(s string) (int, string) {
	n, groups, pairs, shortened := 0, 0, 0, false
	for at := 0; groups < maxGroups; {
		if strings.HasPrefix(s[at:], "::") && !shortened {
			at += 2
			n, shortened = at, true
		} else if groups > 0 && has(s, at, ':') {
			at++
		} else if at > 0 {
			break
		}
		if shortened && matchIPv4(s[at:]) > 0 {
			n = at + matchIPv4(s[at:])
			groups++
			break
		}
		digits := span(s[at:], hex)
		if digits == 0 || digits > 4 || is(s, at+digits, letter) {
			break
		}
		at += digits
		n = at
		groups++
		if digits == 2 {
			pairs++
		}
	}
	switch {
	case pairs == groups && groups > 8:
		return n, maskID
	case is(s, n, letter|digit), !shortened && groups < 8 && (groups != 6 || pairs != 6):
		return 0, ""
	}
	if has(s, n, '%') { // the zone of a link-local address
		n += 1 + span(s[n+1:], letter|digit)
	}
	return n + matchPort(s[n:]), maskAddress
}
