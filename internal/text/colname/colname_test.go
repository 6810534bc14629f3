package colname

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
)

func TestRule(t *testing.T) {
	var fields []arrow.Field
	for _, name := range []string{"day", "Größe", "id", "ID", "user.Plan", "ΟΔΟΣ", "maße", "masse"} {
		fields = append(fields, arrow.Field{Name: name, Type: arrow.BinaryTypes.String})
	}
	schema := arrow.NewSchema(fields, nil)
	set := NewSet(append(ListFromSchema(schema), "day")...)
	for name, want := range map[string]string{
		"day": "day", "DAY": "day", " Day\u00a0": "day", "gro\u0308ße": "Größe", "USER.PLAN": "user.Plan", "οδος": "ΟΔΟΣ",
		"GRÖSSE": "Größe", "MASSE": "masse", "id": "id", "ID": "ID", "Id": "", "days": "", "d ay": "", "": "",
	} {
		if got, ok := set.Find(name); ok != (want != "") || ok && got != want || !ok && got != name {
			t.Errorf("Find(%q) = %q, %t; want %q", name, got, ok, want)
		}
		if f, ok := Field(schema, name); ok != (want != "") || f.Name != want {
			t.Errorf("Field(%q) = %q, %t; want %q", name, f.Name, ok, want)
		}
	}
}

func TestResembles(t *testing.T) {
	for name, want := range map[string]bool{"amountEur": true, "user.plna": true, "usr.plan": true, "coupon": false, "user.age": false, "": false, "user.": false} {
		if got := Resembles(name, []string{"amount_eur", "user.plan"}); got != want {
			t.Errorf("%q: %v", name, got)
		}
	}
}
