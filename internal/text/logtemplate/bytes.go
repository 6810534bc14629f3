package logtemplate

// class is a set of kinds of ASCII bytes. Other bytes have no kind, and are copied like punctuation.
type class uint8

const (
	letter class = 1 << iota
	digit
	hex
	space
	namePunctuation // punctuation within a host name, an e-mail address or a URL's scheme
	closing         // punctuation that ends a path or a URL
	delimiter       // further punctuation that ends a name or the value of a key
)

var classes = func() (all [256]class) {
	for kind, members := range map[class]string{
		letter:          "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ",
		digit:           "0123456789",
		hex:             "0123456789abcdefABCDEF",
		space:           " \t\n\v\f\r",
		namePunctuation: ".-_+",
		closing:         "\"'`<>)]}|",
		delimiter:       "([{,;=",
	} {
		for i := range len(members) {
			all[members[i]] |= kind
		}
	}
	return all
}()

func isSpace(c byte) bool        { return classes[c]&space != 0 }
func isAlphanumeric(c byte) bool { return classes[c]&(letter|digit) != 0 }

// is reports whether s has a byte of the class at offset i.
func is(s string, i int, of class) bool { return i < len(s) && classes[s[i]]&of != 0 }

// has reports whether s has the byte c at offset i.
func has(s string, i int, c byte) bool { return i < len(s) && s[i] == c }

// span returns the number of bytes of the class at the start of s.
func span(s string, of class) int {
	n := 0
	for is(s, n, of) {
		n++
	}
	return n
}

// valueLength returns the number of bytes before the first space or byte of the class end. Punctuation that ends a sentence is
// not counted.
func valueLength(s string, end class) int {
	n := 0
	for n < len(s) && classes[s[n]]&(space|end) == 0 {
		n++
	}
	for n > 1 && (s[n-1] == '.' || s[n-1] == ',' || s[n-1] == ':' || s[n-1] == ';') {
		n--
	}
	return n
}

// keyword has room for the longest word that the package knows.
type keyword [16]byte

// lower returns an ASCII word in lower case, or nothing if the word is too long for a keyword. It does not allocate.
func (k *keyword) lower(word string) []byte {
	if len(word) > len(k) {
		return nil
	}
	for i := range len(word) {
		k[i] = word[i] | ' '
	}
	return k[:len(word)]
}
