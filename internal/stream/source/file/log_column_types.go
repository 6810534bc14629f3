package file

import (
	"encoding/json"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file infers the column types that apply only to logs: durations, sizes, and the times and ports in Zeek's JSON logs.

// IsLog reports whether the file is a log. A file of JSON lines can be a log too.
func (d DetectedLayout) IsLog() bool { return d.log }

// detectJSONLog records in d whether JSON objects with the given members are the lines of a log, and whether Zeek wrote that log.
// name is the file's name.
func (d *DetectedLayout) detectJSONLog(name string, members []string) {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return slices.Contains(members, n) })
	}
	hasMessage := has("msg", "message") && has("level", "severity", "time", "ts", "timestamp", "@timestamp")
	d.zeekJSON = d.zeekJSON || (has("ts") && has("id.orig_h", "id.resp_p", "fuid", "_path"))
	d.log = d.log || d.zeekJSON || hasMessage || strings.Contains(filepath.Base(name)+".", ".log.")
	d.mayHavePlainLines = d.mayHavePlainLines || d.log || (has("event") && has("level", "severity"))
}

var objectStart = regexp.MustCompile(`^\s*\{\s*["}]`)

// isBadLineOfLog reports whether a malformed record is a line of a log, which may be skipped. Among JSON lines that may also be a table,
// a whole object with a wrong value is not.
func (d *DetectedLayout) isBadLineOfLog(record []byte) bool {
	if d.Format != JSONL || d.IsContainerLog() {
		return d.log
	}
	beginsObject := objectStart.Match(record)
	isCutOff := d.log && !json.Valid(record)
	return d.mayHavePlainLines && !d.list && (!beginsObject || isCutOff)
}

// logColumnType returns the type of a column whose values have a special meaning in logs. For example, durations such as "5ms" become
// floats. It returns nil for an ordinary column, and for a column that has another type in an existing topic or model.
func (d *DetectedLayout) logColumnType(name string, e *columnTypeEvidence, opts *Options) (t arrow.DataType) {
	isNumber := e.typ != nil && (e.typ.ID() == arrow.INT64 || e.typ.ID() == arrow.FLOAT64)
	switch {
	case d.zeekJSON && isNumber && name == "ts":
		t = logTime
	case d.zeekJSON && isNumber && (name == "p" || strings.HasSuffix(name, "_p")):
		t = logText
	case d.log && e.typ == nil && e.quantity.hasUnambiguousUnit && !e.quantity.hasMissingOrMixedUnits && !slices.Contains(opts.Categories, name):
		t = arrow.PrimitiveTypes.Float64
	default:
		return nil
	}
	if f, exists := opts.Existing[name]; exists && f.Type.ID() != t.ID() {
		return nil
	}
	return t
}

// baseUnitOf returns the unit, such as milliseconds or bytes, to which a log's column of type t is converted, or "" for no conversion.
// The unit is normally inferred from the values, with two exceptions:
//   - If an existing topic or model has the column, the unit that is recorded there applies.
//   - If the user has declared the column's type and all values have the same unit, as 5s and 7s do, they are not converted.
func (d *DetectedLayout) baseUnitOf(name string, t arrow.DataType, e *columnTypeEvidence, opts *Options) baseUnit {
	if f, exists := opts.Existing[name]; exists {
		return baseUnit(rows.LogUnit(f))
	}
	isDeclared := slices.ContainsFunc(opts.Columns, func(c ColumnType) bool { return c.Name == name })
	switch {
	case d.Format == AccessLog && name == "bytes":
		return inBytes
	case (d.Format == Syslog || d.Format == GeneralLog) && name == "message":
		return inMessages
	case !d.log, !arrow.IsFloating(t.ID()), isDeclared && e.withUnit == e.values-e.missing:
		return ""
	}
	return e.quantity.unit
}

// existsUnconverted reports whether an existing topic or model has the named column, and records no unit for it, such as milliseconds. The
// log's values must then be read as they are written.
func (o *Options) existsUnconverted(name string) bool {
	f, exists := o.Existing[name]
	return exists && rows.LogUnit(f) == ""
}

// AddExisting records the columns of the topic or model that will receive the rows, so that a log is read with matching types. It may be
// called with several schemas. If a column is already recorded, it is replaced only by a column of a text type.
func (o *Options) AddExisting(schema *arrow.Schema) {
	existing := make(map[string]arrow.Field, schema.NumFields())
	maps.Copy(existing, o.Existing)
	for _, f := range schema.Fields() {
		if _, exists := existing[f.Name]; !exists || isStringType(f.Type) {
			existing[f.Name] = f
		}
	}
	o.Existing = existing
}
