package sql

import (
	"strings"
	"testing"
)

func TestSpellingsOfTimeSincePreviousRow(t *testing.T) {
	translate := func(difference, interval string) string {
		p, err := TranslatePipe([]byte("INSERT INTO gaps SELECT EXTRACT(EPOCH FROM "+difference+") AS gap FROM orders o "+
			"WINDOW w AS (PARTITION BY o.customer ORDER BY o.ts RANGE INTERVAL "+interval+" PRECEDING)"), "p.sql")
		if err != nil {
			t.Fatalf("%s, %s: %v", difference, interval, err)
		}
		return string(p.YAML)
	}
	want := translate("ts - LAG(ts) OVER w", "'56' DAY")
	for difference, interval := range map[string]string{
		"o.ts - LAG(o.ts) OVER w": "'8w'", "ts - lag(orders.ts, 1) OVER w": "8 WEEKS", `(o."ts" - LAG(ts) OVER w)`: "'8 weeks'",
	} {
		if got := translate(difference, interval); got != want {
			t.Errorf("%s, %s: got %s, want %s", difference, interval, got, want)
		}
	}
}

func TestAdviceOnTimeSincePreviousRow(t *testing.T) {
	for column, want := range map[string]string{
		"o.ts - LAG(o.ts) OVER w": "write EXTRACT(EPOCH", "(o.ts - LAG(o.ts) OVER w) / 60": "write EXTRACT(EPOCH",
		"EXTRACT(EPOCH FROM paid - LAG(paid) OVER W)": "write EXTRACT(EPOCH FROM paid) - LAG(EXTRACT(EPOCH FROM paid)) OVER",
	} {
		_, err := TranslatePipe([]byte("INSERT INTO gaps SELECT "+column+" AS gap FROM orders o WINDOW w AS (ORDER BY ts)"), "p.sql")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", column, err)
		}
	}
}
