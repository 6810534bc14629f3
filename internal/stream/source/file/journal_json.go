package file

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
)

// journalTime is the name of the JSON member that holds the time in every entry of `journalctl -o json`.
const journalTime = "__REALTIME_TIMESTAMP"

// isJournalAsSyslog reports whether a text of JSON lines comes from systemd's journal and is to be read with the columns of syslog. It
// reports false if the options, or an existing topic or model, have a column that is named after a JSON member of the first line. The
// journal is then read as plain JSON.
func isJournalAsSyslog(text []byte, opts *Options) bool {
	line, _, _ := bytes.Cut(text, []byte("\n"))
	isJournal, isNamed := false, false
	ForEachJSONMember(line, func(member, _ []byte) {
		isJournal = isJournal || string(member) == journalTime
		isNamed = isNamed || opts.namesColumn(string(member))
	})
	return isJournal && !isNamed
}

// namesColumn reports whether the options, or an existing topic or model, have a column of that name.
func (o *Options) namesColumn(name string) bool {
	isDeclared := slices.ContainsFunc(o.Columns, func(c ColumnType) bool { return c.Name == name })
	_, exists := o.Existing[name]
	return exists || isDeclared || o.specifiedColumnType(name) != nil || o.Key == name || slices.Contains(slices.Concat(o.Names, o.Categories), name)
}

// parseJournalJSON parses an entry of `journalctl -o json`.
func (p *syslogParser) parseJournalJSON(line []byte) *recordError {
	members := map[string][]byte{}
	isObject := ForEachJSONMember(line, func(name, value []byte) { members[string(name)] = value })
	// text tries the named JSON members in order, and returns the first text that it finds. journalctl writes a text with control
	// characters as an array of bytes.
	text := func(names ...string) []byte {
		for _, name := range names {
			var s string
			if json.Unmarshal(members[name], &s) == nil {
				return []byte(s)
			}
			var b []byte
			if json.Unmarshal(members[name], &b) == nil {
				return bytes.ToValidUTF8(b, []byte("\uFFFD"))
			}
		}
		return nil
	}
	stamp, ok := unixLogStamp(text(journalTime))
	if !isObject || !ok {
		return &recordError{what: "the line is not a JSON object with a valid " + journalTime, remedy: "remove the line, or name another format with --format"}
	}
	v := &p.values
	v[syslogTime].text = stamp.textWithYear
	v[syslogHost].text = text("_HOSTNAME")
	v[syslogProgram].text = text("SYSLOG_IDENTIFIER", "_COMM")
	v[syslogPID].text = text("_PID", "SYSLOG_PID")
	v[syslogMessage].text = text("MESSAGE")
	if n, err := strconv.Atoi(string(text("PRIORITY"))); err == nil && n >= 0 && n < len(severityNames) {
		v[syslogSeverity].text = severityNames[n]
	}
	return nil
}
