package frame

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// SchemaHistory is the list of a topic's schemas, as its record stores it. The last entry is the current schema. The earlier
// schemas are either entries of their own, oldest first, or are folded into one entry of differences.
//
// Methods never change a history, and decode only the schema that they return.
type SchemaHistory []SchemaEntry

// SchemaEntry is an entry of a SchemaHistory. Earlier releases keep only these two fields when they rewrite a record.
type SchemaEntry struct {
	Fingerprint string `json:"fingerprint"` // the schema's rows.SchemaFingerprint in hexadecimal, or a marker
	Schema      []byte `json:"schema"`      // an Arrow IPC schema message, or the differences of the folded schemas
}

// Markers take the place of a fingerprint. Earlier releases would skip rows that they cannot decode. A marker makes them refuse the
// topic instead.
const (
	compactMarker = "(the topic is intact, but has messages of format 2, which need a newer release)"
	segmentMarker = "(the topic is intact, but has messages of format 3, which need a newer release)"
	foldedMarker  = "(the topic is intact, but has a record of format 3, which needs a newer release)"
)

// differencesName takes the place of a fingerprint in the entry of differences, which follows that of foldedMarker.
const differencesName = "differences"

// LongHistoryBytes is the value of EarlierBytes above which a history should be folded.
const LongHistoryBytes = 32 << 10

// IsCompact reports whether the topic may have compact messages.
func (h SchemaHistory) IsCompact() bool { return len(h) > 0 && h[0].Fingerprint == compactMarker }

// Compact returns the history of a topic that may have compact messages.
func (h SchemaHistory) Compact() SchemaHistory {
	return slices.Concat(SchemaHistory{{Fingerprint: compactMarker, Schema: h[0].Schema}}, h)
}

// HasSegments reports whether the topic may have messages that refer to segments.
func (h SchemaHistory) HasSegments() bool { return h.index(segmentMarker) >= 0 }

// WithSegments returns the history of a topic that may have messages which refer to segments.
func (h SchemaHistory) WithSegments() (SchemaHistory, error) {
	at := 0
	if h.IsCompact() {
		at = 1
	}
	marker, err := markerEntry(segmentMarker)
	return slices.Insert(slices.Clone(h), at, marker), err
}

// markerEntry returns the entry of a marker. Earlier releases report its text only if it has a valid schema.
func markerEntry(marker string) (SchemaEntry, error) {
	placeholder, err := rows.EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "-", Type: arrow.FixedWidthTypes.Boolean}}, nil))
	return SchemaEntry{marker, placeholder}, err
}

// With returns the history with a new current schema.
func (h SchemaHistory) With(s *arrow.Schema) (SchemaHistory, error) {
	b, err := rows.EncodeSchema(s)
	return append(slices.Clip(h), SchemaEntry{Fingerprint: formatFingerprint(rows.SchemaFingerprint(s)), Schema: b}), err
}

func formatFingerprint(print uint64) string { return fmt.Sprintf("%016x", print) }

// CurrentFingerprint returns the fingerprint of the current schema, or 0 if there is none.
func (h SchemaHistory) CurrentFingerprint() uint64 {
	if len(h) == 0 {
		return 0
	}
	print, _ := strconv.ParseUint(h[len(h)-1].Fingerprint, 16, 64)
	return print
}

// Current decodes the current schema.
func (h SchemaHistory) Current() (*arrow.Schema, error) {
	if len(h) == 0 {
		return nil, fmt.Errorf("the topic's record has no schema: %w", tidemill.ErrCorrupt)
	}
	return h[len(h)-1].decode()
}

func (e SchemaEntry) decode() (*arrow.Schema, error) {
	s, err := rows.DecodeSchema(e.Schema)
	if err != nil {
		return nil, err
	}
	return s, checkFingerprint(s, e.Fingerprint)
}

func checkFingerprint(s *arrow.Schema, print string) error {
	if formatFingerprint(rows.SchemaFingerprint(s)) != print {
		return fmt.Errorf("schema %q does not match its fingerprint: %w", print, tidemill.ErrCorrupt)
	}
	return nil
}

// Has reports whether the history has a schema with this fingerprint.
func (h SchemaHistory) Has(print uint64) bool {
	return h.index(formatFingerprint(print)) >= 0 || slices.ContainsFunc(h.differences(), func(d difference) bool { return d.print == print })
}

func (h SchemaHistory) index(print string) int {
	return slices.IndexFunc(h, func(e SchemaEntry) bool { return e.Fingerprint == print })
}

// Find decodes the schema with a fingerprint. It returns nil if the history has none.
func (h SchemaHistory) Find(print uint64) (*arrow.Schema, error) {
	if at := h.index(formatFingerprint(print)); at >= 0 {
		return h[at].decode()
	}
	all := h.differences()
	at := slices.IndexFunc(all, func(d difference) bool { return d.print == print })
	if at < 0 {
		return nil, nil
	}
	later, err := h[h.index(differencesName)+1].decode()
	if err != nil {
		return nil, err
	}
	fields := later.Fields()
	for _, d := range slices.Backward(all[at:]) {
		fields = fields[:min(d.columns, uint64(len(fields)))]
		if len(d.narrower) == 0 {
			continue
		}
		narrower, err := rows.DecodeSchema(d.narrower)
		if err != nil {
			return nil, err
		}
		for _, f := range narrower.Fields() {
			if i := later.FieldIndices(f.Name); len(i) == 1 && i[0] < len(fields) {
				fields[i[0]] = f
			}
		}
	}
	s := arrow.NewSchema(fields, nil)
	return s, checkFingerprint(s, formatFingerprint(print))
}

// difference describes a schema by the schema that followed it.
type difference struct {
	print    uint64
	columns  uint64 // number of columns; the following schema begins with them
	narrower []byte // the columns that the following schema has widened, as an Arrow IPC schema message; may be empty
}

// differences returns the folded schemas, oldest first.
func (h SchemaHistory) differences() (all []difference) {
	at := h.index(differencesName)
	if at < 0 || at == len(h)-1 {
		return nil
	}
	for r := (rows.CompactReader{Rest: h[at].Schema}); len(r.Rest) > 0; {
		all = append(all, difference{print: r.Uint(8), columns: r.Uvarint(), narrower: r.Bytes(r.Uvarint())})
	}
	return all
}

// IsFolded reports whether the history has an entry of differences, which earlier releases cannot read.
func (h SchemaHistory) IsFolded() bool { return h.index(foldedMarker) >= 0 }

// EarlierBytes returns the size of the schemas before the current one.
func (h SchemaHistory) EarlierBytes() (bytes int) {
	for _, e := range h[:max(0, len(h)-1)] {
		if e.Fingerprint != compactMarker {
			bytes += len(e.Schema)
		}
	}
	return bytes
}

// Folded returns the history with all schemas but the current one in the entry of differences.
func (h SchemaHistory) Folded() (SchemaHistory, error) {
	var out SchemaHistory
	var folded []byte
	var earlier *arrow.Schema
	for _, e := range h {
		switch e.Fingerprint {
		case compactMarker, segmentMarker:
			out = append(out, e)
		case foldedMarker:
		case differencesName:
			folded = slices.Clone(e.Schema)
		default:
			later, err := e.decode()
			if err == nil && earlier != nil {
				folded, err = appendDifference(folded, earlier, later)
			}
			if err != nil {
				return nil, err
			}
			earlier = later
		}
	}
	marker, err := markerEntry(foldedMarker)
	return append(out, marker, SchemaEntry{differencesName, folded}, h[len(h)-1]), err
}

func appendDifference(b []byte, earlier, later *arrow.Schema) (_ []byte, err error) {
	var changed []arrow.Field
	for i, f := range earlier.Fields() {
		if i >= later.NumFields() || later.Field(i).Name != f.Name {
			return nil, fmt.Errorf("a later schema of the topic lacks column %q: %w", f.Name, tidemill.ErrCorrupt)
		}
		if !f.Equal(later.Field(i)) {
			changed = append(changed, f)
		}
	}
	var narrower []byte
	if len(changed) > 0 {
		narrower, err = rows.EncodeSchema(arrow.NewSchema(changed, nil))
	}
	b = binary.LittleEndian.AppendUint64(b, rows.SchemaFingerprint(earlier))
	b = binary.AppendUvarint(b, uint64(earlier.NumFields()))
	return append(binary.AppendUvarint(b, uint64(len(narrower))), narrower...), err
}
