package forecast

import (
	"strings"
	"testing"
)

// The key of lines follows from the names of their columns.
func TestKeyOfLines(t *testing.T) {
	for names, want := range map[string]string{
		"store product customer_id":    "store product",
		"shop_id StockCode receipt":    "shop_id StockCode",
		"unit_price item invoice_no":   "item",
		"stock bread_id order_item_id": "bread_id",
		"brand_id bread_id user":       "refused",
		"price amount card":            "",
	} {
		x := dailyRows(names, func(day int) (rows [][]int) {
			for i := range 12 {
				rows = append(rows, []int{i % 2, i % 3, (day + i) % 11})
			}
			return rows
		})
		key, err := x.keyOfLines()
		got := strings.Join(columnNames(key), " ")
		if err != nil {
			got = "refused"
		}
		if got != want {
			t.Errorf("%s: the key is %q, want %q", names, got, want)
		}
	}
}

// A plan may lack columns of the key, and may have a row for each day although the steps are hours.
func TestCalendarAsThePlan(t *testing.T) {
	c := topicCase{
		job: "time: {column: day}\nseries: {by: [store], step: 12h}\n", header: "day,store,holiday,sold", inputs: []string{"store", "holiday"},
		partitions: []string{lines(80, func(i int) string {
			return date(i/4) + []string{"T00:00:00Z,", "T12:00:00Z,"}[i/2%2] + []string{"a,", "b,"}[i%2] + []string{"0,5", "1,5"}[i/4%2]
		})},
	}
	next := func(plan string) (*Future, error) {
		return c.read(t).Next(3, false, &Plan{Name: "plan.csv", Rows: parseCSV(t, "day,holiday\n"+plan, nil)})
	}
	f, err := next(date(20) + ",7\n" + date(21) + ",8\n")
	if err != nil {
		t.Fatal(err)
	}
	if got := columnNamed(f.Rows, "holiday").String(); got != "[7 7 8 7 7 8]" || len(f.Notes) != 2 {
		t.Errorf("the holidays are %s, with the notes %q", got, f.Notes)
	}
	_, err = next(date(20) + ",7\n" + date(20) + ",8\n")
	wantRefusal(t, err, "add the column store")
	_, err = next(date(20) + ",7\n")
	wantRefusal(t, err, "has no row for store a at "+date(21))
}
