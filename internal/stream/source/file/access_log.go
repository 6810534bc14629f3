package file

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// Indexes into accessFields.
const (
	accessAddress = iota
	accessUser
	accessTime
	accessMethod
	accessPath
	accessQuery
	accessProtocol
	accessStatus
	accessBytes
	accessReferrer
	accessAgent
	accessHost
	accessExtra
)

// accessFields lists the columns of a web server's log.
var accessFields = [...]logField{
	accessAddress:  {name: "address", typ: logText},
	accessUser:     {name: "user", typ: logText},
	accessTime:     {name: "ts", typ: logTime},
	accessMethod:   {name: "method", typ: logText},
	accessPath:     {name: "path", typ: logText},
	accessQuery:    {name: "query", typ: logText},
	accessProtocol: {name: "protocol", typ: logText},
	accessStatus:   {name: "status", typ: logInteger},
	accessBytes:    {name: "bytes", typ: logInteger},
	accessReferrer: {name: "referrer", typ: logText},
	accessAgent:    {name: "agent", typ: logText},
	accessHost:     {name: "host", typ: logText, optional: true},
	accessExtra:    {name: "extra", typ: logText, optional: true},
}

// accessParser parses the common and combined formats of web servers:
//
//	[HOST] ADDRESS IDENT USER [TIME] "REQUEST" STATUS BYTES ["REFERRER" "AGENT"] [EXTRA]
type accessParser struct {
	values [len(accessFields)]logValue
	time   []byte // buffer for the text of the time
}

func (p *accessParser) parse(line []byte) (logRecord, *recordError) {
	expected := func(what string, rest []byte) (logRecord, *recordError) {
		return logRecord{}, &recordError{
			at: len(line) - len(rest), what: fmt.Sprintf("%s expected, found %s", what, quoteTruncated(rest)),
			remedy: "remove the line, or name another format with --format",
		}
	}
	v := &p.values
	clear(v[:])
	// A client can put brackets into its user name, but the server escapes quotes.
	head, rest, found := bytes.Cut(line, []byte(`] "`))
	open := bytes.LastIndex(head, []byte(" ["))
	if !found || open < 0 || !p.parseClient(head[:open]) {
		return expected(`a line such as ADDRESS - USER [TIME] "REQUEST" STATUS BYTES`, line)
	}
	t, err := time.Parse("2/Jan/2006:15:04:05 -0700", unsafeString(head[open+2:]))
	if err != nil {
		if t, err = time.Parse(time.RFC3339, unsafeString(head[open+2:])); err != nil {
			return expected("a time such as 02/Jan/2006:15:04:05 -0700", line[open+2:])
		}
	}
	p.time = t.AppendFormat(p.time[:0], time.RFC3339Nano)
	v[accessTime].text = p.time

	request, after, ok := cutAtClosingQuote(rest, func(next []byte) bool {
		status, _ := cutWord(next)
		return len(status) == 3 && isIntegerText(status) || string(status) == "-"
	})
	if !ok {
		return expected("a request in quotes and a status", rest)
	}
	p.parseRequest(request)
	status, rest := cutWord(after)
	size, after := cutWord(rest)
	if len(size) == 0 || !isIntegerText(size) {
		return expected("the number of bytes", rest)
	}
	p.set(accessStatus, status)
	if string(size) == "-" { // Apache's notation for an empty body
		size = []byte("0")
	}
	p.set(accessBytes, size)
	rest = after
	for _, field := range []int{accessReferrer, accessAgent} {
		if len(rest) == 0 || rest[0] != '"' {
			break
		}
		text, after, ok := cutAtClosingQuote(rest[1:], func([]byte) bool { return true })
		if !ok {
			return expected("a text with a closing quote", rest)
		}
		p.set(field, text)
		rest = after
	}
	v[accessExtra].text = bytes.TrimSpace(rest)
	return logRecord{fields: accessFields[:], values: v[:], rows: 1}, nil
}

// set sets a field from its escaped text. A dash is a missing value.
func (p *accessParser) set(field int, text []byte) {
	if string(text) != "-" {
		p.values[field].text = unescapeLogText(text)
	}
}

// enclosedForwardedFor matches up to two words, which are the host and the peer, and then X-Forwarded-For in brackets or quotes.
var enclosedForwardedFor = regexp.MustCompile(`^(?:([^-\s"(]\S*) )??(?:([^-\s"(]\S*) )?(?:\(([^)]*)\)|"((?:[^"\\]|\\.)*)"|\[([^\]]*)\]) (\S+ .*)$`)

// parseClient parses "[HOST] ADDRESS IDENT USER", and reports whether all parts are there. The user name may contain
// spaces. Behind proxies, ADDRESS may be a list of forwarded addresses, whose first IP address is the client.
func (p *accessParser) parseClient(b []byte) bool {
	if bytes.ContainsAny(b, `("[`) {
		if m := enclosedForwardedFor.FindSubmatch(b); m != nil {
			host, address, forwarded, rest := m[1], m[2], slices.Concat(m[3], m[4], m[5]), m[6]
			if host == nil && firstAddress(address) == nil {
				host, address = address, nil
			}
			if client := firstAddress(forwarded); client != nil {
				address = client
			}
			p.set(accessHost, host)
			p.set(accessAddress, address)
			return p.parseUser(rest)
		}
	}
	address, rest := cutWord(b)
	if second, after := cutWord(rest); string(second) != "-" && !bytes.HasSuffix(address, []byte(",")) {
		if firstAddress(second) != nil || bytes.HasPrefix(after, []byte("- ")) {
			p.set(accessHost, address)
			address, rest = second, after
		}
	}
	for bytes.HasSuffix(address, []byte(",")) && len(rest) > 0 {
		var item []byte
		item, rest = cutWord(rest)
		address = slices.Concat(firstAddress(address), []byte(","), item)
	}
	if bytes.Contains(address, []byte(",")) {
		address = firstAddress(address)
	}
	p.set(accessAddress, address)
	return !bytes.ContainsAny(address, `"()`) && p.parseUser(rest)
}

// parseUser parses "IDENT USER", and reports whether both are there.
func (p *accessParser) parseUser(b []byte) bool {
	_, user, found := bytes.Cut(b, []byte{' '})
	user = bytes.TrimPrefix(user, []byte("- ")) // a dash in place of the forwarded addresses moves both by one word
	if string(user) != `""` {
		p.set(accessUser, user)
	}
	return found
}

// parseRequest parses "METHOD TARGET [PROTOCOL]". Any other request, such as the bytes of a TLS handshake, becomes a path
// without a method.
func (p *accessParser) parseRequest(request []byte) {
	method, target := cutWord(request)
	var protocol []byte
	if i := bytes.LastIndex(target, []byte(" HTTP/")); i >= 0 {
		target, protocol = target[:i], target[i+1:]
	}
	if len(bytes.Trim(method, "ABCDEFGHIJKLMNOPQRSTUVWXYZ-_")) > 0 || protocol == nil && !bytes.HasPrefix(target, []byte("/")) {
		p.set(accessPath, request)
		return
	}
	path, query, _ := bytes.Cut(target, []byte("?"))
	p.set(accessMethod, method)
	p.set(accessPath, path)
	p.set(accessQuery, query)
	p.set(accessProtocol, protocol)
}

// cutAtClosingQuote splits b at the first unescaped quote that ends a word and whose following words satisfy accept. Old
// servers do not escape the quotes within a text.
func cutAtClosingQuote(b []byte, accept func(next []byte) bool) (text, rest []byte, ok bool) {
	for i := 0; i < len(b); i++ {
		switch {
		case b[i] == '\\':
			i++
		case b[i] == '"' && (i+1 == len(b) || b[i+1] == ' '):
			if rest = bytes.TrimLeft(b[i+1:], " "); accept(rest) {
				return b[:i], rest, true
			}
		}
	}
	return nil, nil, false
}
