package file

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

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
