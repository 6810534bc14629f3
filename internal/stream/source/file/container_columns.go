package file

import (
	"cmp"
	"io"
	"slices"
	"strconv"
	"time"
)

// This file adds the values of a container's prefixes to its rows.

var (
	// containerField is the column that names the container of a row.
	containerField = logField{name: "container", typ: logText, optional: true}
	// attrsField is the column for linePrefix.attrs.
	attrsField = logField{name: "attrs", typ: logText, optional: true}
)

// timeKeyNames lists the names that loggers give to the time of a line.
var timeKeyNames = []string{"time", "ts", "timestamp", "@timestamp"}

// A timeKey describes the member in which a container's JSON or logfmt has its time. A line without the member gets the time of its
// prefix in the same notation, so that the column has one type. The zero value stands for ts in RFC 3339.
type timeKey struct {
	name    string
	unit    time.Duration // unit of a Unix time; 0 if the time is text
	isWhole bool          // whether a Unix time has no fraction
	isLocal bool          // whether a text lacks its offset from UTC
	offset  time.Duration // that offset
}

// timeKeyOf returns the notation of a member's value, given the time of its line's prefix. ok is false if the value is no time.
func timeKeyOf(name string, value []byte, received time.Time) (key timeKey, ok bool) {
	if own, ok := unixLogStamp(value); ok && own.Unix() > 0 {
		number, _ := strconv.ParseFloat(string(value), 64) // unixLogStamp has accepted the number
		key = timeKey{name: name, unit: time.Second, isWhole: isIntegerText(value)}
		for ; number > 1e10; number /= 1000 {
			key.unit /= 1000
		}
		return key, true
	}
	own, ok := parseDateTime(value, DayFirst)
	if offset := own.Sub(received).Round(offsetStep); ok && !HasZoneOrUTCOffset(value) && offset.Abs() < maxOffset {
		return timeKey{name: name, isLocal: true, offset: offset}, true
	}
	return timeKey{name: name}, ok
}

// value writes t in the key's notation.
func (k timeKey) value(t time.Time) jsonValue {
	switch {
	case k.unit > 0 && k.isWhole:
		return jsonValue{kind: jsonNumber, whole: true, text: strconv.AppendInt(nil, t.UnixNano()/int64(k.unit), 10)}
	case k.unit > 0:
		return jsonValue{kind: jsonNumber, text: strconv.AppendFloat(nil, float64(t.UnixNano())/float64(k.unit), 'f', 6, 64)}
	case k.isLocal:
		return jsonValue{kind: jsonString, text: t.UTC().Add(k.offset).AppendFormat(nil, "2006-01-02T15:04:05.999999999")}
	}
	return jsonValue{kind: jsonString, text: t.AppendFormat(nil, time.RFC3339Nano)}
}

// detectTimeKey returns the most common timeKey among the first lines of a container's JSON or logfmt.
func (d *DetectedLayout) detectTimeKey(text []byte, opts *Options) (best timeKey) {
	if d.wrapping.time == nil {
		return best
	}
	s := d.newRecordScanner("", lineReaderForText(text, opts.MaxLine), opts).(*jsonScanner)
	votes := map[timeKey]int{}
	for range detectionLines {
		if err := s.scan(); err == io.EOF {
			break
		} else if err != nil {
			continue
		}
		_ = s.forEachOwnMember(func(name []byte, _ int, v jsonValue) *recordError { // a malformed line is reported when it is read
			if !slices.Contains(timeKeyNames, string(name)) {
				return nil
			}
			if key, ok := timeKeyOf(string(name), v.text, s.l.prefix.time); ok {
				if votes[key]++; votes[key] > votes[best] {
					best = key
				}
			}
			return nil
		})
	}
	return best
}

// forEachMemberWithPrefix calls f with each member of a container's line of JSON or logfmt. It then adds the container and the time
// from the line's prefix, unless the line has members of those names.
func (s *jsonScanner) forEachMemberWithPrefix(f func(name []byte, at int, v jsonValue) *recordError) *recordError {
	prefix, timeName := s.l.prefix, cmp.Or(s.l.timeKey.name, "ts")
	bad := s.forEachOwnMember(func(name []byte, at int, v jsonValue) *recordError {
		switch string(name) {
		case containerField.name:
			prefix.container = ""
		case attrsField.name:
			prefix.attrs = ""
		case timeName:
			prefix.time = time.Time{}
		}
		return f(name, at, v)
	})
	add := func(name string, v jsonValue) {
		isWanted := !s.skip[name] && (s.at == nil || s.isKnownColumn([]byte(name)))
		if bad == nil && isWanted && len(v.text) > 0 {
			bad = f([]byte(name), 0, v)
		}
	}
	add(containerField.name, jsonValue{kind: jsonString, text: []byte(prefix.container)})
	add(attrsField.name, jsonValue{kind: jsonString, text: []byte(prefix.attrs)})
	if !prefix.time.IsZero() {
		add(timeName, s.l.timeKey.value(prefix.time))
	}
	return bad
}
