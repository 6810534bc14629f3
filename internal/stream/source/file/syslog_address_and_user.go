package file

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"regexp"
	"strings"
)

// A messageForm is a kind of message that names a user or a client. Its pattern has a group user, a group address, or
// both.
type messageForm struct {
	program string // the only program that writes the message; "" for any
	literal []byte // a text that every match contains, which is faster to search for than the pattern
	pattern func() *regexp.Regexp
}

func newMessageForm(program, literal, pattern string) messageForm {
	pattern = strings.NewReplacer("USER", "(?P<user>.*)", "NAME", `(?P<user>[^\s"()]+)`, "ADDRESS", `(?P<address>\S+)`).Replace(pattern)
	return messageForm{program, []byte(literal), compileOnFirstUse("^(?:error: |fatal: )?" + pattern)}
}

// messageForms lists the messages of sshd, PAM, sudo, su and systemd-logind. The first match counts.
//
// A client chooses its user name, which may be "x from 1.2.3.4 port 22". USER therefore takes as much text as it can, so
// that ADDRESS is the last candidate, which sshd has written. NAME is the name of an existing account.
var messageForms = []messageForm{
	// The id of a certificate, which the client also chooses, follows the address.
	newMessageForm("", " ssh2: ", `(?:Accepted|Failed|Postponed|Partial) \S+ for NAME from ADDRESS port \d+ ssh2: `),
	newMessageForm("", " from ", `(?:(?:Accepted|Failed|Postponed|Partial) \S+|maximum authentication attempts exceeded|PAM: [A-Za-z ]+?) for (?:invalid user |illegal user )?USER from ADDRESS`),
	newMessageForm("", "l user ", `Illegal user USER from ADDRESS`),
	newMessageForm("", "d user ", `Invalid user USER from ADDRESS`),
	newMessageForm("", "user ", `(?:Disconnected from|Disconnecting|Connection (?:closed by|reset by|from)|Timeout, client not responding from) (?:invalid |authenticating )?user USER ADDRESS port \d+`),
	newMessageForm("", "Too many", `Disconnecting: Too many authentication failures for (?:invalid user )?USER from ADDRESS port \d+ ssh2`),
	newMessageForm("", "Too many", `Disconnecting: Too many authentication failures for (?P<user>.*?)(?: \[preauth\])?$`),
	newMessageForm("", "input_userauth", `input_userauth_request: (?:invalid|illegal) user (?P<user>.*?)(?: \[preauth\])?$`),
	newMessageForm("", "not allowed", `User NAME (?:from ADDRESS )?not allowed`),
	newMessageForm("", "Received disconnect", `Received disconnect from (?P<address>\S+?):? `),
	newMessageForm("", "Bad protocol", `Bad protocol version identification .* from ADDRESS`),

	newMessageForm("sudo", " : ", `NAME : `),
	newMessageForm("su", " su for ", `(?:Successful|FAILED) su for \S+ by NAME`),
	newMessageForm("su", "(to ", `(?:FAILED SU )?\(to \S+\) NAME on `),
	newMessageForm("su", ":", `[-+] \S+ NAME:\S+$`),

	newMessageForm("", "about user ", `pam_\S+ error retrieving information about user USER`),
	newMessageForm("", "rhost=", `(?:.*? )??rhost=(?P<address>\S*)(?: +user=USER)?`),
	newMessageForm("", " user ", `(?:pam_\S+ .*?|session \w+ |password check failed )(?:for|by) user ["(]?NAME`),
	newMessageForm("", "New session ", `New session \S+ of user NAME\.$`),
}

// A formMatch holds the places of the user and the address in a message. Each is empty if the message's form lacks it.
type formMatch struct{ userFrom, userTo, addressFrom, addressTo int }

// matchForms returns the match of the first form that fits a message.
func matchForms(program, message []byte) formMatch {
	for i := range messageForms {
		f := &messageForms[i]
		if f.program != "" && f.program != string(program) || !bytes.Contains(message, f.literal) {
			continue
		}
		at := f.pattern().FindSubmatchIndex(message)
		if at == nil {
			continue
		}
		group := func(name string) (from, to int) {
			n := f.pattern().SubexpIndex(name)
			if n < 0 || at[2*n] < 0 {
				return 0, 0
			}
			return at[2*n], at[2*n+1]
		}
		var m formMatch
		m.userFrom, m.userTo = group("user")
		m.addressFrom, m.addressTo = group("address")
		return m
	}
	return formMatch{}
}

// A formMatcher remembers the matches of recent messages. The forms treat all digits alike, except in "ssh2", so messages that differ
// only in other digits share a match. The zero value is ready to use.
type formMatcher struct {
	matches map[string]formMatch
	key     []byte
}

func (c *formMatcher) match(program, message []byte) formMatch {
	const maxMatches, maxMessageBytes = 4096, 512
	if len(message) > maxMessageBytes {
		return matchForms(program, message)
	}
	c.key = append(c.key[:0], message...)
	for i, b := range message {
		if isDigit(b) && (i == 0 || message[i-1] != 'h') {
			c.key[i] = '0'
		}
	}
	c.key = binary.BigEndian.AppendUint16(append(c.key, program...), uint16(len(message))) //nolint:gosec // the length is limited above
	m, ok := c.matches[string(c.key)]
	if !ok {
		if c.matches == nil || len(c.matches) == maxMatches {
			c.matches = map[string]formMatch{}
		}
		m = matchForms(program, message)
		c.matches[string(c.key)] = m
	}
	return m
}

// addressAndUser returns the address and the user that a syslog message names. Each is empty if the message has none.
// Unless the message's form has a place for the address, it is the first IP address outside the user name.
func (c *formMatcher) addressAndUser(program, message []byte) (address, user []byte) {
	m := c.match(program, message)
	user = message[m.userFrom:m.userTo]
	if m.addressFrom < m.addressTo {
		return bytes.TrimPrefix(message[m.addressFrom:m.addressTo], []byte("::ffff:")), user
	}
	if address = firstAddress(message[:m.userFrom]); address == nil {
		address = firstAddress(message[m.userTo:])
	}
	return address, user
}

// firstAddress returns the first IPv4 or IPv6 address in b that is not part of a longer name or number, or nil.
func firstAddress(b []byte) []byte {
	if bytes.Count(b, []byte(".")) < 3 && bytes.Count(b, []byte(":")) < 2 {
		return nil
	}
	isSeparator := func(r rune) bool {
		return (r < '0' || r > '9') && (r|0x20 < 'a' || r|0x20 > 'z') && r != '.' && r != ':' && r != '-' && r != '_'
	}
	for word := range bytes.FieldsFuncSeq(b, isSeparator) {
		word = bytes.TrimRight(word, ".")
		if bytes.Count(word, []byte(":")) >= 2 && hasDigit(word) {
			for _, w := range [][]byte{word, bytes.TrimSuffix(word, []byte(":"))} {
				if a, err := netip.ParseAddr(unsafeString(w)); err == nil && !a.Is4In6() {
					return w
				}
			}
		}
		for part := range bytes.SplitSeq(word, []byte(":")) { // as in 192.0.2.1:22 and ::ffff:192.0.2.1
			if bytes.Count(part, []byte(".")) != 3 {
				continue
			}
			if _, err := netip.ParseAddr(unsafeString(part)); err == nil {
				return part
			}
		}
	}
	return nil
}
