package file

import (
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/text/zone"
)

func TestAValueInDigitsIsALocalTime(t *testing.T) {
	tokyo, _ := zone.New("Asia/Tokyo")
	for _, typ := range []arrow.DataType{arrow.FixedWidthTypes.Date32, arrow.FixedWidthTypes.Date64, arrow.FixedWidthTypes.Timestamp_us} {
		parse := ValueParser(typ, zone.Column{Clock: tokyo})
		for digits, text := range map[string]string{"20260301": "2026-03-01", "20260301123000": "2026-03-01 12:30"} {
			got, problem := parse([]byte(digits))
			if want, _ := parse([]byte(text)); got != want || problem != "" {
				t.Errorf("%s as %s: %v, %q; want %v", digits, typ, got, problem, want)
			}
		}
	}
}

func TestFilesAcceptDigitsInAColumnOfTimes(t *testing.T) {
	for name, text := range map[string]string{"a.csv": "id,day\n1,20260301\n", "a.jsonl": `{"id":1,"day":20260301}`, "b.jsonl": `{"id":1,"day":"20260301"}`} {
		for _, typ := range []arrow.DataType{arrow.FixedWidthTypes.Date32, arrow.FixedWidthTypes.Timestamp_us} {
			var opts Options
			opts.Types = map[string]arrow.DataType{"day": typ}
			rs, err := OpenRows(name, strings.NewReader(text), opts)
			if err != nil {
				t.Fatal(err)
			}
			got, err := all(rs, 1)
			isLocal := typ.ID() == arrow.DATE32 || zone.IsLocalTimeColumn(rs.Schema().Field(1))
			if err != nil || len(got) != 1 || !strings.Contains(got[0], "|2026-03-01") || !isLocal {
				t.Errorf("%s as %s: %q, %v, local: %v", name, typ, got, err, isLocal)
			}
			rs.Close()
		}
	}
}

// Midnight of 1 March 2026 in Tokyo is the Unix time 1772290800.
func TestRecordsAndRequestsReadTimesAlike(t *testing.T) {
	tokyo, _ := zone.New("Asia/Tokyo")
	typ := &arrow.TimestampType{Unit: arrow.Second}
	for isLocal, want := range map[bool]int64{false: 1772290800, true: time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC).Unix()} {
		times := zone.Column{Clock: tokyo, Local: isLocal}
		records, err := NewRecordParser(JSONL, arrow.NewSchema([]arrow.Field{{Name: "ts", Type: typ}}, nil), nil)
		if err != nil {
			t.Fatal(err)
		}
		records.SetTimestampZone(0, times)
		for _, value := range []string{`20260301`, `"202603010000"`, `1772290800`, `1772290800000`, `"2026-03-01"`, `"2026-02-28T15:00:00Z"`} {
			if err := records.Add([]byte(`{"ts":` + value + `}`)); err != nil {
				t.Fatal(err)
			}
			record := records.Take().Column(0).(*array.Timestamp).Value(0)
			request, problem := ValueParser(typ, times)([]byte(strings.Trim(value, `"`)))
			if int64(record) != want || request.Int != want || problem != "" {
				t.Errorf("%s, local: %v: a record has %d and a request %d (%s), want %d", value, isLocal, record, request.Int, problem, want)
			}
		}
	}
}
