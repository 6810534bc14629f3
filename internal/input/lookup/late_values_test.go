package lookup

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestValuesThatAreFilledInLaterAreRefused(t *testing.T) {
	var rows strings.Builder
	rows.WriteString("id at:date refunded_at:date amount refund status:text size")
	for i := range 200 {
		if i%4 == 0 {
			fmt.Fprintf(&rows, "; %d 2026-03-01 2026-03-09 %[1]d %d refunded %d", i, 1+i, i%3)
		} else {
			fmt.Fprintf(&rows, "; %d 2026-03-01 - %[1]d 0 paid %d", i, i%3)
		}
	}
	table := inputOf(t, rows.String())
	for _, c := range []struct {
		time, value, where string
		refused            bool
	}{
		{"at", "refund", "", true},
		{"at", "amount - Refund", "", true},
		{"at", "", "status = 'refunded'", true},
		{"at", "amount", "refunded_at IS NULL", true},
		{"at", "amount", "size > 1", false},
		{"at", "", "", false},
		{"refunded_at", "refund", "status = 'refunded'", false},
	} {
		l := tidemill.Lookup{Topic: "t", Keys: []string{"id"}, Time: c.time, Aggregate: &tidemill.LookupAggregate{Value: c.value, Where: c.where}}
		if err := CheckFilledLater(&l, table); (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
