package file

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A baseUnit is the unit to which the values of a log's column are converted.
type baseUnit string

const (
	inMilliseconds baseUnit = "milliseconds"
	inBytes        baseUnit = "bytes"
	inMessages     baseUnit = "messages" // not a real unit: marks a log's message column, which may hold several lines
)

var (
	bytesPerUnit = map[string]float64{
		"b": 1, "bytes": 1, "kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	}
	toGoDuration = strings.NewReplacer(" ", "", "seconds", "s", "secs", "s", "sec", "s", "min", "m")
)

// parseQuantity parses a duration such as 1m2.5s, or a size such as 4 KiB. The unit is "" for any other text.
func parseQuantity(b []byte) (float64, baseUnit) {
	const maxBytes = 32
	if len(b) < 2 || len(b) > maxBytes || isDigit(b[len(b)-1]) || (!isDigit(b[0]) && b[0] != '-') {
		return 0, ""
	}
	end := bytes.LastIndexAny(b, "0123456789") + 1
	if factor, ok := bytesPerUnit[lowercaseShortWord(trimSpaces(b[end:]))]; ok && len(bytes.Trim(b[:end], "0123456789.")) == 0 {
		if n, err := strconv.ParseFloat(unsafeString(b[:end]), 64); err == nil {
			return n * factor, inBytes
		}
	}
	if d, err := time.ParseDuration(toGoDuration.Replace(string(b))); err == nil {
		return float64(d) / float64(time.Millisecond), inMilliseconds
	}
	return 0, ""
}

// quantityParser returns a parser that converts values to a unit. A number without a unit is taken as it is.
func quantityParser(want baseUnit, number parseFunc) parseFunc {
	return func(b []byte, c *cell) string {
		switch n, unit := parseQuantity(b); unit {
		case "":
			return number(b, c)
		case want:
			c.f = n
			return ""
		}
		return fmt.Sprintf("%s cannot be converted to %s", quoteTruncated(b), want)
	}
}

// unitEvidence records whether the values of a column are durations or sizes.
type unitEvidence struct {
	unit                   baseUnit // unit of the column's first value that is a duration or a size
	hasMissingOrMixedUnits bool     // whether some value has no unit, or durations and sizes are mixed; 0 and nulls do not count
	hasUnambiguousUnit     bool     // whether some value is surely a duration or a size, unlike 500m (maybe metres) or 12b (maybe an id)
}

func (q *unitEvidence) add(b []byte) {
	if string(b) == "0" || isMissingValueMarker(b) {
		return
	}
	_, unit := parseQuantity(b)
	if q.unit == "" {
		q.unit = unit
	}
	if unit == "" || unit != q.unit {
		q.hasMissingOrMixedUnits = true
		return
	}
	suffix := string(bytes.TrimLeft(b, "0123456789. -"))
	q.hasUnambiguousUnit = q.hasUnambiguousUnit || (suffix != "m" && suffix != "b")
}
