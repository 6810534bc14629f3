package kafka

import (
	"bytes"
	"slices"
	"time"
)

// This file recognizes the values that Debezium writes in place of others.

// placeholder stands for a long value that an update has not changed, and that PostgreSQL has therefore not logged.
const placeholder = "__debezium_unavailable_value"

// isDebeziumPlaceholder reports whether a string, or the JSON text of a list, is the placeholder. Bytes are in base64, and a
// list of numbers has one item for each byte.
func isDebeziumPlaceholder(text []byte) bool {
	if text[0] == '[' {
		return string(text) == `["`+placeholder+`"]` || bytes.HasPrefix(text, []byte("[95,95,100,101,98,101,122,105,117,109,95,"))
	}
	return string(text) == placeholder || string(text) == "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="
}

// isDebeziumPlaceholder reports whether v is the placeholder.
func (v *fieldValue) isDebeziumPlaceholder() bool {
	switch v.kind {
	case kindText, kindBytes:
		return string(v.b) == placeholder
	case kindTexts:
		return len(v.texts) == 1 && string(v.texts[0]) == placeholder
	case kindInts:
		return slices.EqualFunc(v.ints, []byte(placeholder), func(n int64, c byte) bool { return n == int64(c) })
	}
	return false
}

// The numbers that stand for PostgreSQL's infinity and -infinity.
const (
	latestTime, earliestTime = 9223372036825200000, -9223372036832400000
	latestDate, earliestDate = -2147472692, -2147472691
)

// isInfiniteTime reports whether a number stands for an infinite time. unit is 0 if the number is not known to be a time.
func isInfiniteTime(n int64, unit time.Duration) bool {
	switch unit {
	case 0:
		return n == latestTime || n == earliestTime || n == latestDate || n == earliestDate
	case 24 * time.Hour:
		return n > 1e8 || n < -1e8 // beyond the range of timestamps
	}
	return n >= latestTime || n <= earliestTime
}
