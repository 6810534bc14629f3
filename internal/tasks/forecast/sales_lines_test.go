package forecast

import (
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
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

// The rows decide whether sums are suggested for a label with any name.
func TestSumsAreSuggestedByTheRows(t *testing.T) {
	for name, c := range map[string]struct {
		columns string
		label   func(i int) float64
		delay   time.Duration
		want    bool
	}{
		"counts":                   {"bread_id user", func(i int) float64 { return float64(1 + i%3) }, 0, true},
		"money by product":         {"product user", func(i int) float64 { return 0.5 + float64(i%70) }, 0, true},
		"money with a horizon":     {"bread_id user", func(i int) float64 { return 0.5 + float64(i%70) }, oneDay, true},
		"durations":                {"station_id user", func(i int) float64 { return 0.5 + float64(i%70) }, 0, false},
		"ratings":                  {"product user", func(i int) float64 { return float64(min(5, 1+i%9)) }, 0, false},
		"labels that are negative": {"product user", func(i int) float64 { return float64(i%9 - 4) }, oneDay, false},
	} {
		x := dailyRows(c.columns, func(day int) (rows [][]int) {
			for i := range 12 {
				rows = append(rows, []int{i % 3, (day + i) % 11})
			}
			return rows
		})
		x.s.Label = tidemill.LabelSpec{Column: "y", Type: tidemill.Regression, Delay: tidemill.Delay{Time: c.delay}}
		x.s.Architecture.Kind = tidemill.Auto
		for i := range x.table.Times {
			x.labels = append(x.labels, c.label(i))
		}
		if note := x.suggestSums(new(tidemill.SeriesSpec)); strings.Contains(note, "--sum") != c.want {
			t.Errorf("%s: the note is %q", name, note)
		}
	}
}

func TestStrayDateOfRegularSeriesIsNamed(t *testing.T) {
	for day, want := range map[int]string{101: "", 120: "", 336: "2024-12-01", -364: "2023-01-01"} {
		x := dailyRows("store", func(int) [][]int { return [][]int{{0}, {1}} })
		x.table.Times[50] = midnight(2024, 1, day).UnixMilli()
		c, _ := x.readCoverage(&tidemill.SeriesSpec{Step: tidemill.Span{Time: oneDay}})
		note, err := c.findStrayDate()
		if err != nil {
			note = err.Error()
		}
		if !strings.Contains(note, want) || (note == "") != (want == "") || (err != nil) != (day == 336) {
			t.Errorf("day %d: the note is %q, and the error %v", day, note, err)
		}
	}
}
