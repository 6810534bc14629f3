package file

import (
	"bytes"
	"cmp"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// This file decides the unit of a column's numbers and the kind of its times. The earlier rows of a topic decide, if there are any,
// and otherwise the column's first values.
//
// # Units and zones
//
// Local times and instants cannot be converted into one another, because the zone belongs to the job. Parquet's INT96 does not say which it
// holds. It takes the kind of the existing column, and otherwise holds instants if Spark wrote it.
//
// Rejected:
//   - Converting every unit. A ton, a gallon and a megabyte have several sizes, and a temperature may be a difference.
//   - Refusing numbers without a unit. Live events and requests send plain numbers.
//
// Limits. A column that began without a unit never gets one, so each file's numbers are stored in that file's first unit. The same holds
// for topics of releases that stored no units. Requests for predictions are not converted. A log is compared with its topic as a whole,
// because a refused line would be skipped.

// A timeKind tells local times from instants. A topic does not know the zone of local times, so a column cannot hold both kinds.
type timeKind uint8

const (
	anyTimes   timeKind = iota
	localTimes          // times that are written without an offset from UTC
	instants            // times with an offset from UTC, and Unix times
)

// timeKindOf returns the kind of times in a column. It is anyTimes if the column holds no timestamps.
func timeKindOf(f arrow.Field) timeKind {
	switch {
	case f.Type == nil || f.Type.ID() != arrow.TIMESTAMP:
		return anyTimes
	case zone.IsLocalTimeColumn(f):
		return localTimes
	}
	return instants
}

// mark returns f with the metadata that makes its timestamps of kind k.
func (k timeKind) mark(f arrow.Field) arrow.Field {
	switch own := timeKindOf(f); {
	case k == anyTimes || own == anyTimes || own == k:
		return f
	case k == localTimes:
		return zone.MarkColumnAsLocalTime(f)
	}
	return zone.MarkColumnAsInstants(f)
}

// describeMismatch describes why a time does not belong in a column of kind k, or returns "" if it does. A date fits both kinds.
func (k timeKind) describeMismatch(b []byte, isInstant bool) string {
	switch {
	case k == localTimes && isInstant:
		return fmt.Sprintf("%s has an offset from UTC or is a Unix time, and the column's other times are local: "+
			"write it as a local time of their zone, without an offset", quoteTruncated(b))
	case k == instants && !isInstant && hasTimeOfDay(b):
		return fmt.Sprintf("%s has no offset from UTC, and the column's other times have one: add it, such as Z or +01:00", quoteTruncated(b))
	}
	return ""
}

// hasTimeOfDay reports whether the text of a time has more than a date. That is the case for 202603011230 too.
func hasTimeOfDay(b []byte) bool {
	return bytes.IndexByte(b, ':') >= 0 || (len(b) > len("20260301") && isIntegerText(b))
}

// topicColumn returns the named column of the schema that AddTopicTypes has got. Its type is nil if there is none.
func (o *Options) topicColumn(name string) arrow.Field {
	if o.topic != nil {
		if at := o.topic.FieldIndices(name); len(at) > 0 {
			return o.topic.Field(at[0])
		}
	}
	return arrow.Field{}
}

// knownUnit returns the unit that a topic or model records for the named column, or "".
func (o *Options) knownUnit(name string) string {
	return cmp.Or(rows.Unit(o.Existing[name]), rows.Unit(o.topicColumn(name)))
}

// fieldWithUnitAndZone returns the field for column i of a text file, which has the given name and type. It also sets the unit and the
// kind of times in r.
func (d *DetectedLayout) fieldWithUnitAndZone(i int, name string, t arrow.DataType, e *columnTypeEvidence, r *parseSettings, opts *Options) arrow.Field {
	f := arrow.Field{Name: name, Type: t, Nullable: true}
	var hasPercentCells, hasDateCells bool
	if opts.sheet != nil {
		hasPercentCells, hasDateCells = opts.sheet.Formats(i + 1)
	}
	switch {
	case r.convertTo != "":
		f.Metadata = rows.UnitMetadata(string(r.convertTo))
	case arrow.IsInteger(t.ID()) || arrow.IsFloating(t.ID()):
		if hasPercentCells {
			r.bareUnit = asFraction
		} else if i < len(d.units) {
			r.bareUnit = unitNamedBy(d.units[i])
		}
		if r.unit = cmp.Or(opts.knownUnit(name), r.bareUnit, r.unit); r.unit != "" {
			f.Metadata = rows.UnitMetadata(r.unit)
		}
	case t.ID() != arrow.TIMESTAMP:
	case hasDateCells: // a cell has no zone, although its text ends with Z
		f = cmp.Or(timeKindOf(opts.topicColumn(name)), localTimes).mark(f)
	case d.log: // a line of a log with the other kind of time would be skipped, so only the log as a whole is compared
		f = cmp.Or(e.timeKind(), timeKindOf(opts.topicColumn(name))).mark(f)
	default:
		r.times = cmp.Or(timeKindOf(opts.topicColumn(name)), e.timeKind())
		f = r.times.mark(f)
	}
	return f
}

// timeKind returns the kind of the sampled times, or anyTimes if there are none.
func (e *columnTypeEvidence) timeKind() timeKind {
	switch {
	case e.zoned > 0:
		return instants
	case e.times > 0 || e.typ == timestampType || (len(e.samples) > 0 && isDigitTime([]byte(e.samples[0]))):
		return localTimes
	}
	return anyTimes
}
