package file

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"
)

// This file reads the records of Docker's logging driver json-file. A record counts as a line with a prefix.

// dockerRecord matches the beginning of a record.
var dockerRecord = regexp.MustCompile(`^\{\s*"(?:log|stream|attrs|time)"`)

// isDockerJSONFile reports whether the lines are Docker's records. It reports false for a topic, model or job that has the member
// log as a column, and so takes the records as plain JSON.
func isDockerJSONFile(lines [][]byte, opts *Options) bool {
	if opts.namesColumn("log") && !opts.namesColumn("msg") && !opts.namesColumn("message") {
		return false
	}
	hasLineEnding := false // log shippers write the same members, but remove the line endings
	return holdsForHalf(lines, func(line []byte) bool {
		prefix, _ := cutDockerRecord(line)
		hasLineEnding = hasLineEnding || (prefix.stream != "" && !prefix.partial)
		return prefix.stream != ""
	}) && hasLineEnding
}

// cutDockerRecord returns the prefix and the container's text of a record. Any other line is returned as it is, with a zero prefix.
func cutDockerRecord(line []byte) (prefix linePrefix, text []byte) {
	if !dockerRecord.Match(line) {
		return linePrefix{}, line
	}
	var log string
	isValid := true
	isObject := ForEachJSONMember(line, func(name, value []byte) {
		switch string(name) {
		case "log":
			isValid = isValid && json.Unmarshal(value, &log) == nil
		case "stream":
			prefix.stream = string(bytes.Trim(value, `"`))
		case "time":
			isValid = isValid && prefix.time.UnmarshalJSON(value) == nil
		case "attrs":
			prefix.attrs = string(value)
		default:
			isValid = false
		}
	})
	if !isObject || !isValid || prefix.time.IsZero() || (prefix.stream != "stdout" && prefix.stream != "stderr") {
		return linePrefix{}, line
	}
	if prefix.partial = !strings.HasSuffix(log, "\n"); prefix.partial {
		return prefix, []byte(log)
	}
	return prefix, trimLineEnding([]byte(log))
}
