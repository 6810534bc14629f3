package serving

import (
	"context"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"google.golang.org/grpc/metadata"

	source "github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file describes an answered request for the request log.

// RequestIDHeader is the HTTP header and the gRPC metadata with the client's id of a request.
const RequestIDHeader = "X-Request-Id"

// Sampled is an answered request that is recorded, so that its outcome can be joined to it later.
type Sampled struct {
	At       time.Time
	ID       string
	FirstRow int64 // see Call.FirstRow
	// Features has each row as a JSON object: the columns that the version uses, and the other columns of the topic that the
	// request has.
	Features []string
	Answer   // without the extra outputs
}

// Cell is one row's value of an Input that the version does not read.
type Cell struct {
	Row  int
	JSON []byte
}

// maxUnreadValue is the size in bytes above which a value that the version does not read is not logged. No memory limit covers such
// values, and a request may repeat one for all its rows.
const maxUnreadValue = 1024

// newSampled returns the record of a call.
func newSampled(ctx context.Context, c *Call, features []string, a *Answer, at time.Time) Sampled {
	s := Sampled{At: at, ID: c.ID, FirstRow: c.FirstRow, Features: features, Answer: *a}
	s.Made = nil
	if ids := metadata.ValueFromIncomingContext(ctx, RequestIDHeader); s.ID == "" && len(ids) > 0 {
		s.ID = ids[0]
	}
	return s
}

// rowsAsJSON returns the value of Sampled.Features. batch has the inputs that the version reads.
func rowsAsJSON(batch arrow.RecordBatch, inputs []Input, unread []inputUnusedByVersion) []string {
	n := int(batch.NumRows())
	var names []string
	var keys [][]byte
	var values [][][]byte
	for _, u := range unread {
		if !slices.Contains(names, u.column) {
			key, _ := json.Marshal(u.column) // a string always has a JSON form
			names, keys, values = append(names, u.column), append(keys, key), append(values, inputs[u.input].valuesAsJSON(n))
		}
	}
	objects := make([]string, n)
	var text []byte
	for i := range objects {
		text = source.AppendJSON(text[:0], batch, i)
		text = text[:len(text)-len("}")]
		for k, key := range keys {
			v := values[k][i]
			if len(v) == 0 || len(v) > maxUnreadValue {
				continue
			}
			if len(text) > len("{") {
				text = append(text, ',')
			}
			text = append(append(append(text, key...), ':'), v...)
		}
		objects[i] = string(append(text, '}'))
	}
	return objects
}

// valuesAsJSON returns the value of an unread input for each row. Such an input never makes a request fail, so a value is nil if it
// is missing, belongs to a list, or cannot be decoded.
func (t *Input) valuesAsJSON(rows int) [][]byte {
	values := make([][]byte, rows)
	for _, c := range t.Cells {
		isScalar := c.JSON[0] != '[' && c.JSON[0] != '{'
		if c.Row < rows && isScalar && len(c.JSON) <= maxUnreadValue && json.Valid(c.JSON) && utf8.Valid(c.JSON) {
			values[c.Row] = c.JSON
		}
	}
	if t.Shape == nil || t.checkShape(rows) != nil || t.elementCount() != int(t.Shape[0]) || t.Lengths != "" {
		return values
	}
	d, v, err := t.decode()
	switch {
	case err != nil:
	case t.elementCount() == 1:
		return slices.Repeat([][]byte{v.elementAsJSON(d, 0)}, rows)
	case t.elementCount() == rows:
		for i := range values {
			values[i] = v.elementAsJSON(d, i)
		}
	}
	return values
}

// elementAsJSON returns element i as JSON, or nil if it is missing or not finite.
func (v *Values) elementAsJSON(d datatype, i int) []byte {
	if v.Nulls != nil && v.Nulls[i] {
		return nil
	}
	switch d.kind {
	case kindBool:
		return strconv.AppendBool(nil, v.Ints[i] != 0)
	case kindInt:
		return strconv.AppendInt(nil, v.Ints[i], 10)
	case kindUint64:
		return strconv.AppendUint(nil, v.Uints[i], 10)
	case kindFloat:
		if x := v.Floats[i]; !math.IsNaN(x) && !math.IsInf(x, 0) {
			return strconv.AppendFloat(nil, x, 'f', -1, max(32, 8*d.size))
		}
	case kindBytes:
		text, _ := json.Marshal(string(v.Data[v.Offsets[i]:v.Offsets[i+1]])) // a string always has a JSON form
		return text
	}
	return nil
}
