package workbook

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

var january = [][]any{{"shop", "sold"}, {"Köln", 1}, {"Bonn", 2}}

// readSheets reads a workbook with the sheets Sheet1, which holds first, and Feb. It returns the cells in order, and the notices.
func readSheets(t *testing.T, first, second [][]any, hidden bool, opts file.Options) (cells, notices string, err error) {
	t.Helper()
	book := newWorkbook(t, first, func(f *excelize.File) error {
		_, err := f.NewSheet("Feb")
		for i := range second {
			err = errors.Join(err, f.SetSheetRow("Feb", cellAddress(0, i), &second[i]))
		}
		return errors.Join(err, f.SetSheetVisible("Feb", !hidden))
	})
	opts.Workbook = CSV
	rs, err := file.OpenRows("t.xlsx", book, opts)
	if err != nil {
		return "", "", err
	}
	defer rs.Close()
	for {
		c, err := rs.Next(1)
		if err == io.EOF {
			return strings.TrimSpace(cells), strings.Join(file.DetectedLayoutOf(rs).Warnings, "\n"), nil
		}
		if err != nil {
			return "", "", err
		}
		for _, column := range c.Rows.Columns() {
			cells += column.ValueStr(0) + " "
		}
		c.Rows.Release()
	}
}

func TestSheetsWithTheSameColumnsAreOneTable(t *testing.T) {
	for name, second := range map[string][][]any{
		"plain":                  {{"shop", "sold"}, {"Ulm", 3}, {"Hof", 4}},
		"another order":          {{"Sold", "Shop"}, {3, "Ulm"}, {4, "Hof"}},
		"title and margin":       {{}, {nil, "February"}, {}, {nil, "shop", "sold"}, {nil, "Ulm", 3}, {nil, "Hof", 4}},
		"units":                  {{"shop", "sold"}, {nil, "kg"}, {"Ulm", 3}, {"Hof", 4}},
		"totals without results": {{"shop", "sold"}, {"Ulm", 3}, {"Hof", 4}, {"Total"}},
		"totals":                 {{"shop", "sold"}, {"Ulm", 3}, {"Hof", 4}, {"Total", 7}},
	} {
		for _, first := range [][][]any{january, append(january[:3:3], []any{"Total", 3})} {
			got, notices, err := readSheets(t, first, second, false, file.Options{Encoding: "windows-1251"})
			if err != nil || got != "Köln 1 Bonn 2 Ulm 3 Hof 4" || !strings.Contains(notices, `"Sheet1", "Feb" are read as one table`) {
				t.Errorf("%s: %q, %q, %v", name, got, notices, err)
			}
		}
	}
	if got, _, err := readSheets(t, january[:2], january, false, file.Options{}); err != nil || got != "Köln 1 Köln 1 Bonn 2" {
		t.Errorf("a sheet of one row: %q, %v", got, err)
	}
	_, _, err := readSheets(t, january, [][]any{{"February"}, {"sold", "shop"}, {3, "Ulm"}, {"#REF!", "Hof"}}, false, file.Options{})
	if err == nil || !strings.HasPrefix(err.Error(), `t.xlsx:4:1: sheet "Feb", cell A4: `) {
		t.Errorf("a bad cell: %v", err)
	}
}

func TestSheetsWithOtherColumnsNeedAChoice(t *testing.T) {
	for want, second := range map[string][][]any{
		"Ulm 3 Hof 4":       {{"shop", "returned"}, {"Ulm", 3}, {"Hof", 4}},
		"Ulm 3 Hof 4 Aue 5": {{"Ulm", 3}, {"Hof", 4}, {"Aue", 5}},
	} {
		_, _, err := readSheets(t, january, second, false, file.Options{})
		if err == nil || !strings.Contains(err.Error(), `"Sheet1", "Feb"`) || !strings.Contains(err.Error(), "--sheet") {
			t.Errorf("without a choice: %v", err)
		}
		if got, _, err := readSheets(t, january, second, false, file.Options{Sheet: "Feb"}); err != nil || got != want {
			t.Errorf("with a choice: %q, %v; want %q", got, err, want)
		}
		if got, notices, err := readSheets(t, january, second, true, file.Options{}); err != nil || got != "Köln 1 Bonn 2" || !strings.Contains(notices, `but not "Feb"`) {
			t.Errorf("hidden: %q, %q, %v", got, notices, err)
		}
	}
}
