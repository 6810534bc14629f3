package zerofill

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// salesOn returns two lines of each of two items for every day in a range, which counts from the start of 2022.
func salesOn(first, end, every int) string {
	var lines strings.Builder
	for n := first; n < end; n += every {
		day := time.Date(2022, 1, 1+n, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
		fmt.Fprintf(&lines, " %[1]s,a,1,5 %[1]s,b,2,5 %[1]s,a,3,5 %[1]s,b,4,5 ", day)
	}
	return lines.String()
}

// sumsOf returns the output for some lines, and the note on stray dates. The input pauses after its last line.
func sumsOf(t *testing.T, trustsAllDates bool, lines string) (output, string) {
	t.Helper()
	d := daily
	d.Sum, d.TrustsAllDates = true, trustsAllDates
	f, out := start(t, d)
	must(t, f.Add(table(t, text, lines), today))
	must(t, f.Pause(today))
	must(t, f.CloseAll(today))
	return *out, f.StrayNote()
}

func TestStrayDatesChangeNoSum(t *testing.T) {
	sales := salesOn(0, 60, 1)
	want, _ := sumsOf(t, false, sales)
	for name, c := range map[string]struct{ lines, named string }{
		"last":              {sales + "2022-12-03,a,1,5", "2022-12-03"},
		"a month late":      {sales + "2022-03-30,a,1,5", "2022-03-30"},
		"a receipt":         {sales + "2022-12-03,a,1,5 2022-12-03,b,1,5 2022-12-03,c,1,5", "2022-12-03 (rows with such dates: 3)"},
		"several dates":     {sales + "2022-07-03,a,1,5 2022-08-03,a,1,5 2022-12-03,a,1,5", "(rows with such dates: 3)"},
		"among the others":  {salesOn(0, 30, 1) + "2022-12-03,a,1,5 2022-12-03,b,1,5" + salesOn(30, 60, 1), "2022-12-03"},
		"in the far future": {sales + "2202-01-03,a,1,5", "2202-01-03"},
		"first":             {"1970-01-01,a,1,5" + sales, "1970-01-01"},
		"at both ends":      {"2002-01-05,c,1,5 2021-01-05,a,1,5 2021-01-05,b,1,5" + sales + "2022-12-03,a,1,5", "2002-01-05 and 2022-12-03 (rows with such dates: 4)"},
	} {
		got, note := sumsOf(t, false, c.lines)
		if !slices.Equal(got, want) || !IsStrayNote(note) || !strings.Contains(note, c.named) {
			t.Errorf("%s: %d rows, want %d; the note is %q", name, len(got), len(want), note)
		}
	}
}

// Real gaps get their zeros, as they do if no date counts as stray.
func TestLongGapsAreFilled(t *testing.T) {
	for name, lines := range map[string]string{
		"a closure":               salesOn(0, 60, 1) + salesOn(150, 153, 1),
		"a full day after it":     salesOn(0, 60, 1) + strings.Repeat(salesOn(150, 151, 1), 3),
		"a sale every 40 days":    salesOn(0, 800, 40),
		"sales that become rare":  salesOn(0, 60, 1) + salesOn(100, 500, 40),
		"too few rows to compare": salesOn(0, 3, 1) + salesOn(90, 91, 1),
	} {
		got, note := sumsOf(t, false, lines)
		want, _ := sumsOf(t, true, lines)
		if !slices.Equal(got, want) || note != "" {
			t.Errorf("%s: %d rows, want %d; the note is %q", name, len(got), len(want), note)
		}
	}
}

// A Filler that continues another one still holds the stray rows back, and counts them once further days confirm them.
func TestStrayDatesAfterARestart(t *testing.T) {
	before, after := "1970-01-01,c,1,5"+salesOn(0, 60, 1)+salesOn(150, 152, 1), salesOn(152, 155, 1)
	whole, want := start(t, daily)
	must(t, whole.Add(table(t, text, before), today))
	restarted, got := start(t, daily)
	restarted.Progress = whole.Progress
	must(t, restarted.RestoreSeries(table(t, text, strings.Join(*want, " "))))
	must(t, restarted.RestoreHeld(table(t, text, before), today))
	*want = nil
	for _, f := range []*Filler{whole, restarted} {
		must(t, f.Add(table(t, text, after), today))
		must(t, f.End(today))
	}
	if !slices.Equal(*got, *want) || len(*got) != 2*90+4*6 || restarted.StrayNote() != whole.StrayNote() {
		t.Errorf("%d rows after a restart, and %d without", len(*got), len(*want))
	}
}

func TestSeriesCounter(t *testing.T) {
	const free = 100 * MaxSeriesBytes
	for name, c := range map[string]struct {
		items, daysApart int
		fits             bool
	}{
		"few series":             {100, 9, true},
		"many short ones":        {1000, 0, true},
		"many long ones":         {300, 3, false},
		"series that have ended": {300, 50, true},
	} {
		var lines strings.Builder
		for i := range c.items {
			fmt.Fprintf(&lines, "%s,%d,1,5 ", time.Date(1980, 1, 1+i*c.daysApart, 0, 0, 0, 0, time.UTC).Format(time.DateOnly), i)
		}
		counter, err := NewSeriesCounter(daily, free)
		must(t, err)
		if err := counter.Add(table(t, text, lines.String()+"2030-01-01,0,1,5")); (err == nil) != c.fits {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}
