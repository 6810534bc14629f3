package autojoin

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/input/rowset"
)

// A composite key begins with the column that has the most values. It omits a column that follows from the others, as a customer's region
// does. Only columns with many values are also tried alone.
func TestOrderOfPossibleKeys(t *testing.T) {
	text := csvOf("region,shop,customer,channel", 4000, func(i int) []any {
		customer := chance(i, 200)
		return []any{customer % 4, chance(-i, 60), customer, chance(i+9000, 2)}
	})
	for columns, want := range map[string]string{
		"region customer":              "customer",
		"channel customer":             "customer+channel customer",
		"region shop customer":         "customer+shop customer shop",
		"customer shop region":         "customer+shop customer shop",
		"region channel shop customer": "customer+shop customer shop",
	} {
		names := strings.Fields(columns)
		hashed, err := readHashedRows(t.Context(), rowset.OfBatch("t.csv", parse(t, text, nil)), names, nil, nil)
		check(t, err)
		var named []joinKey
		for _, name := range names {
			named = append(named, joinKey{[]string{name}, []string{name}})
		}
		var got []string
		for _, key := range possibleKeys(named, hashed, hashed) {
			got = append(got, strings.Join(key.tableColumns, "+"))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("the columns %s give the keys %v, want %s", columns, got, want)
		}
	}
}
