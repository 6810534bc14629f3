package expr_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
)

// The column t is midnight of 1 March 2026 in Tokyo.
func TestLocalTimesAreInTheZoneOfTheJob(t *testing.T) {
	rows := batch([]row{{"t": int64(1772290800000)}})
	for text, wasTrue := range map[string]bool{
		"t = '2026-03-01'": false,
		"t = '20260301'":   false,
		"t = CAST('2026-02-28T15:00:00Z' AS TIMESTAMP)":                     true,
		"t = CAST('2026-02-28T15:00:00Z' AS TIMESTAMP) AT TIME ZONE 'UTC'":  true,
		"EXTRACT(EPOCH FROM t) = 1772290800":                                true,
		"EXTRACT(EPOCH FROM CAST('2026-03-01' AS TIMESTAMP)) = 1772323200":  true, // as in SQL, EPOCH knows no zone
		"EXTRACT(EPOCH FROM t AT TIME ZONE 'Asia/Kolkata') % 86400 = 73800": true,
		"EXTRACT(HOUR FROM CAST('2026-03-01 07:00' AS TIMESTAMP)) = 7":      true,
	} {
		for former, want := range map[tidemill.Former]bool{{}: true, {UTCDates: true}: wasTrue} {
			n, err := expr.Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			p, err := expr.Compile(n, schema, former, "Asia/Tokyo")
			if err != nil {
				t.Fatal(err)
			}
			if col, _, err := p.NewEvaluator().Column(rows); err != nil || value(col, 0) != want {
				t.Errorf("%s with UTC dates %v: %v, %v", text, former.UTCDates, col, err)
			}
		}
	}
}
