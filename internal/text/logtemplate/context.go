package logtemplate

import "strings"

// This file recognizes values by the words around them. A user's name has no shape of its own.

// maxUserBytes is the longest name of an unknown user that may contain spaces.
const maxUserBytes = 64

// maskLeadingUser masks the name with which sudo and cron begin a message, and reports whether rest begins with such a name.
func (s *scanner) maskLeadingUser(rest string) bool {
	n := span(rest, letter|digit|namePunctuation)
	after, isSudo := strings.CutPrefix(rest[n:], " : ")
	if isSudo && strings.Contains(after, "COMMAND=") || strings.HasPrefix(after, ") CMD ") {
		s.replace(n, maskUser)
		return true
	}
	return false
}

// maskValueAfter masks the value that a word introduces, if any. The word has just been copied, and previous is the word
// before it.
func (s *scanner) maskValueAfter(previous, word string) {
	rest := s.text[s.at:]
	if !has(rest, 0, ' ') {
		s.maskValueOfKey(previous, word, rest)
		return
	}
	if len(word) > len("username") {
		return
	}
	var k keyword
	switch string(k.lower(word)) {
	case "user", "username":
		s.maskNameAfterUser(previous, rest)
	case "for":
		n := valueLength(rest[1:], closing|delimiter)
		name, after := rest[1:1+n], rest[1+n:]
		if name == "user" && !strings.HasPrefix(after, " from ") || (name == "invalid" || name == "illegal") && strings.HasPrefix(after, " user") {
			return
		}
		if strings.HasPrefix(after, " from ") || precedesForUser(previous) {
			s.maskValue(1, maskUser)
		}
	case "by":
		n := valueLength(rest[1:], closing|delimiter)
		if strings.HasPrefix(rest[1+n:], "(uid=") || s.mask == maskUser && s.maskEnd == s.size-len(" by") {
			s.maskValue(1, maskUser)
		}
	}
}

// precedesForUser reports whether a word that is followed by "for" introduces a user, as in "su for root".
func precedesForUser(word string) bool {
	switch word {
	case "password", "publickey", "su", "login", "failures", "changed":
		return true
	}
	return false
}

// maskNameAfterUser masks the name after the word "user". rest begins with the space between them.
func (s *scanner) maskNameAfterUser(previous, rest string) {
	var k keyword
	switch string(k.lower(previous)) {
	case "invalid", "illegal": // the client chose the name, which may be empty or hold any bytes
		n := strings.Index(rest[1:min(len(rest), maxUserBytes)], " from ")
		if n < 0 {
			n = valueLength(rest[1:], 0)
		}
		s.copy(1)
		s.replace(n, maskUser)
	case "for", "of", "authenticating":
		s.maskValue(1, maskUser)
	default:
		if !continuesSentence(rest[1 : 1+valueLength(rest[1:], closing|delimiter)]) {
			s.maskValue(1, maskUser)
		}
	}
}

// continuesSentence reports whether a word after "user" is part of the sentence, as in "user unknown" and "user deleted".
func continuesSentence(word string) bool {
	var k keyword
	switch string(k.lower(word)) {
	case "unknown", "not", "is", "was", "has", "does", "did", "can", "cannot", "may", "must", "already", "and", "or", "in", "on", "to", "for", "from", "with", "by",
		"name", "id", "account", "password", "login", "logout", "logon", "logoff", "session", "sessions", "authentication", "request", "manager", "slice", "agent", "found":
		return true
	}
	return len(word) > 5 && strings.HasSuffix(word, "ed") || len(word) > 6 && strings.HasSuffix(word, "tion")
}

// maskValueOfKey masks the value in key=value, if the key says that the value is a name or an id. Other values are masked only
// by their shape, so result=success and result=failure stay apart.
func (s *scanner) maskValueOfKey(previous, key, rest string) {
	gap := 0
	switch {
	case has(rest, 0, '='), has(rest, 0, ':') && !is(rest, 1, space):
		gap = 1
	case strings.HasPrefix(rest, `": `):
		gap = 3
	case strings.HasPrefix(rest, `":`), strings.HasPrefix(rest, ": "):
		gap = 2
	default:
		return
	}
	if key == "COMMAND" && rest[0] == '=' { // sudo ends its message with the command and its arguments
		s.copy(gap)
		s.replace(len(rest)-gap, maskCommand)
		return
	}
	mask := maskOfKey(previous, key, s.text[:s.at-len(key)])
	if mask == "" {
		return
	}
	if strings.HasPrefix(rest, ": ") { // a sentence or another key may follow
		word := rest[gap : gap+valueLength(rest[gap:], closing|delimiter)]
		if mask != maskUser || has(rest, gap+len(word), '=') || continuesSentence(word) {
			return
		}
	}
	s.maskValue(gap, mask)
}

// maskOfKey returns the mask for the values of a key, or "". A key such as src_user is known by its last word. before is the
// message up to that word.
func maskOfKey(previous, key, before string) string {
	var k keyword
	switch string(k.lower(key)) {
	case "user", "ruser", "suser", "duser", "username", "logname", "acct", "account":
		return maskUser
	case "host", "rhost", "hostname", "helo":
		return maskAddress
	case "uid", "gid", "pid":
		return maskNumber
	case "id", "uuid", "guid", "token", "hash", "md5", "sha1", "sha256", "sha512":
		return maskID
	case "name":
		switch {
		case !strings.HasSuffix(before, "_") && !strings.HasSuffix(before, "."):
			return maskName
		case strings.EqualFold(previous, "user"):
			return maskUser
		}
	}
	if strings.HasSuffix(key, "Id") || strings.HasSuffix(key, "ID") {
		return maskID
	}
	return ""
}

// maskValue copies gap bytes and masks the value after them, which may be in quotes or brackets. It does nothing if the value is
// empty.
func (s *scanner) maskValue(gap int, mask string) {
	value := s.text[s.at+gap:]
	n := valueLength(value, closing|delimiter)
	if n == 0 && value != "" {
		if kind := strings.IndexByte("\"'`<[", value[0]); kind >= 0 {
			gap++
			n = strings.IndexByte(value[1:min(len(value), MaxBytes)], "\"'`>]"[kind])
		}
	}
	if n > 0 {
		s.copy(gap)
		s.replace(n, mask)
	}
}
