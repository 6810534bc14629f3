package lookup

import (
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill/internal/text/colname"
)

// ColumnsNamed returns the events' column of a name, or else the columns of that name in the tables that are joined already.
func ColumnsNamed(name string, events, joined *arrow.Schema) (names []string) {
	if f, ok := colname.Field(events, name); ok {
		return []string{f.Name}
	}
	for _, f := range joined.Fields()[events.NumFields():] {
		if strings.HasSuffix(strings.ToLower(f.Name), "."+strings.ToLower(name)) {
			names = append(names, f.Name)
		}
	}
	return names
}

// ReferenceNames returns the names of a column that refers to the column id of a table, such as customer and customer_id.
func ReferenceNames(table string) (names []string) {
	for _, plural := range [][2]string{{"", ""}, {"s", ""}, {"es", ""}, {"ies", "y"}} {
		if stem, ok := strings.CutSuffix(strings.ToLower(table), plural[0]); ok {
			names = append(names, stem+plural[1], stem+plural[1]+"_id", stem+plural[1]+"id")
		}
	}
	return names
}
