// Package logtemplate reduces a log message to its template, by masking the parts that vary between messages of one kind:
//
//	Failed password for invalid user admin from 192.0.2.7 port 52011 ssh2
//	Failed password for invalid user <user> from <address> port <n> ssh2
//
// A template depends on its message alone, so training and serving agree without shared state. Parts that can stand in the
// same place share a mask: a host name and an IP address, or a decimal and a hexadecimal number. Otherwise a hexadecimal id
// that happens to have no letter would make a rare template, and so an alert.
//
// Models store hashes of templates. A change to a result therefore needs a field in tidemill.Former.
package logtemplate

import (
	"bytes"
	"strings"
	"unicode/utf8"
)

// MaxBytes is the maximum length of a template. A longer template is cut.
const MaxBytes = 256

const (
	maskAddress = "<address>"
	maskCommand = "<command>"
	maskEmail   = "<email>"
	maskID      = "<id>"
	maskName    = "<name>"
	maskNumber  = "<n>"
	maskPath    = "<path>"
	maskTime    = "<time>"
	maskURL     = "<url>"
	maskUser    = "<user>"
)

// Of returns the template of a message, in time proportional to the message's length. The result is valid UTF-8.
func Of(message string) string {
	template, _ := scan(message)
	return template
}

// scan returns the template of a message, and reports whether it was cut.
func scan(message string) (_ string, cut bool) {
	s := scanner{text: message}
	for s.at < len(s.text) && s.size < MaxBytes {
		s.step()
	}
	cut = s.at < len(s.text) || s.size > MaxBytes
	if s.maskEnd == s.size {
		s.dropRepeatedField()
	}
	template := bytes.TrimSuffix(s.out[:min(s.size, MaxBytes)], []byte(" "))
	if !utf8.Valid(template) {
		return strings.ToValidUTF8(string(template), ""), cut
	}
	return string(template), cut
}

// scanner holds the state of one call to Of.
type scanner struct {
	text     string
	at       int    // offset in text of the next byte to read
	nameEnd  int    // end in text of the last run that was tested for a host name; no run is tested twice
	previous string // the last word that was copied, or "" if a mask follows that word

	out     [MaxBytes + 16]byte // the template; a mask may exceed MaxBytes
	size    int                 // number of bytes in out
	mask    string              // the last mask in out
	maskEnd int                 // end of the last mask in out
}

// step reads at least one byte.
func (s *scanner) step() {
	rest := s.text[s.at:]
	switch c := rest[0]; {
	case isSpace(c):
		s.at++
		if s.maskEnd == s.size {
			s.dropRepeatedField()
		}
		if s.size > 0 && s.out[s.size-1] != ' ' {
			s.writeByte(' ')
		}
	case isAlphanumeric(c):
		s.readWord(rest)
	default:
		s.readPunctuation(rest)
	}
}

// readWord reads the value or the word at the start of rest.
func (s *scanner) readWord(rest string) {
	if s.size <= 1 && s.maskLeadingUser(rest) {
		return
	}
	letters := span(rest, letter)
	n := letters
	if n < len(rest) && classes[rest[n]]&(space|closing|delimiter) == 0 {
		if length, mask := s.matchValue(rest); length > 0 {
			s.replace(length, mask)
			return
		}
		n += span(rest[n:], letter|digit)
	}
	word := rest[:n]
	if n > letters || n >= minHexBytes && span(word, hex) == n {
		if keep, mask := classifyWord(word, letters); mask != "" {
			s.copy(keep)
			s.replace(n-keep, mask)
			return
		}
	}
	if isCalendarWord(word, rest[n:]) || isHalfOfDay(word) && s.followsMask(maskTime) {
		s.replace(n, maskTime)
		return
	}
	s.copy(n)
	previous := s.previous
	s.previous = word
	s.maskValueAfter(previous, word)
}

// readPunctuation reads the value at the start of rest, or else one byte.
func (s *scanner) readPunctuation(rest string) {
	if s.at > 0 && isAlphanumeric(s.text[s.at-1]) {
		s.copyByte()
		return
	}
	if rest[0] == '-' && is(rest, 1, digit) { // the sign belongs to the number
		s.at++
		return
	}
	if length, mask := matchPunctuatedValue(rest); length > 0 {
		s.replace(length, mask)
		return
	}
	s.copyByte()
}

// matchValue returns the length and the mask of a value of several words at the start of rest, or 0.
func (s *scanner) matchValue(rest string) (int, string) {
	if s.at >= s.nameEnd {
		run := span(rest, letter|digit|namePunctuation)
		s.nameEnd = s.at + run
		if length, mask := matchName(rest, run); length > 0 {
			return length, mask
		}
	}
	return matchDigits(rest)
}

func (s *scanner) writeByte(c byte) {
	s.out[s.size] = c
	s.size++
}

func (s *scanner) write(text string) { s.size += copy(s.out[s.size:], text) }

func (s *scanner) copyByte() {
	s.writeByte(s.text[s.at])
	s.at++
}

// copy copies the next n bytes of the message to the template.
func (s *scanner) copy(n int) {
	s.write(s.text[s.at : s.at+n])
	s.at += n
}

// replace writes a mask in place of the next n bytes. Equal masks that only a separator divides become one mask, and a time
// absorbs the numbers beside it. So 1.5, 1,024 and 3 Jul 2005 each give one mask.
func (s *scanner) replace(n int, mask string) {
	s.at += n
	s.previous = ""
	switch {
	case s.followsMask(mask), mask == maskNumber && s.followsMask(maskTime):
		s.size = s.maskEnd
		return
	case mask == maskTime && s.followsMask(maskNumber):
		s.size = s.maskEnd - len(maskNumber)
	}
	s.write(mask)
	s.mask, s.maskEnd = mask, s.size
}

// followsMask reports whether the template ends with the mask and at most one separator.
func (s *scanner) followsMask(mask string) bool {
	if s.mask != mask || s.maskEnd > s.size {
		return false
	}
	switch string(s.out[s.maskEnd:s.size]) {
	case "", " ", ", ", ",", ".", ":", "-", "+", "/", "_":
		return true
	}
	return false
}

// dropRepeatedField removes the template's last field, which ends with a mask, if it equals the field before it. Lists such as
// "blk_1 blk_2" then have one template for any length.
func (s *scanner) dropRepeatedField() {
	space := bytes.LastIndexByte(s.out[:s.size], ' ')
	if space > 0 && s.out[space-1] == '>' && bytes.HasSuffix(s.out[:space], s.out[space+1:s.size]) {
		s.size, s.maskEnd = space, space
	}
}
