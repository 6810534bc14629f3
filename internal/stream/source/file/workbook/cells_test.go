package workbook

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// newWorkbook returns a workbook whose first sheet holds rows, after applying edit to it.
func newWorkbook(t *testing.T, rows [][]any, edit func(f *excelize.File) error) io.Reader {
	t.Helper()
	f := excelize.NewFile()
	defer f.Close()
	for i := range rows {
		if err := f.SetSheetRow("Sheet1", cellAddress(0, i), &rows[i]); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := errors.Join(edit(f), f.Write(&b)); err != nil {
		t.Fatal(err)
	}
	return &b
}

// read returns a workbook's csv and its notices.
func read(t *testing.T, r io.Reader) (text, notices string) {
	t.Helper()
	s, err := CSV("t.xlsx", r, "", 1<<24)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := io.ReadAll(s)
	return string(b), strings.Join(s.(file.Sheet).Notices(), "\n")
}

func TestNumberFormats(t *testing.T) {
	for _, c := range []struct {
		builtIn      int
		code         string
		value        float64
		want, notice string
	}{
		{46, "", 1.5, "1.5", "B2, are read in days"}, {0, "[h]:mm", 400, "400", "in days"}, {0, "[Red][mm]:ss", 2, "2", "in days"},
		{20, "", 1.25, "1.25", "in days"}, {0, "h:mm AM/PM", 46214.5, "2026-07-11T12:00:00Z", ""}, {0, "mmm", 46214, "2026-07-11", ""},
		{0, `[$-409]d "h" yyyy`, 46214, "2026-07-11", ""}, {0, `0 "[h]"`, 46214, "46214", ""}, {9, "", 0.2, "0.2", "20% is 0.2"},
	} {
		text, notices := read(t, newWorkbook(t, [][]any{{"a", "b"}, {1, c.value}}, func(f *excelize.File) error {
			s := &excelize.Style{NumFmt: c.builtIn}
			if c.code != "" {
				s.CustomNumFmt = &c.code
			}
			style, err := f.NewStyle(s)
			return errors.Join(err, f.SetCellStyle("Sheet1", "B2", "B2", style))
		}))
		if text != "a,b\n1,"+c.want+"\n" || !strings.Contains(notices, c.notice) || !strings.Contains(notices, `sheet "Sheet1" is read`) {
			t.Errorf("%+v: %q, %q", c, text, notices)
		}
	}
}

func TestMergedCells(t *testing.T) {
	rows := [][]any{{"Sales"}, {"region", "a", "b"}, {}, {"north", 1, "x"}, {nil, 2}, {nil, 3}, {"south", 4}, {"a note"}}
	text, notices := read(t, newWorkbook(t, rows, func(f *excelize.File) (err error) {
		for _, m := range []string{"A1:C1", "A2:A3", "A4:A6", "C4:C5", "B7:C7", "A8:C8"} {
			err = errors.Join(err, f.MergeCell("Sheet1", m[:2], m[3:]))
		}
		return err
	}))
	if want := "Sales,,\nregion,a,b\n\nnorth,1,x\nnorth,2,x\nnorth,3,\nsouth,4,4\na note,,\n"; text != want || !strings.Contains(notices, "merged cells, such as A4:A6") {
		t.Errorf("%q, %q; want %q", text, notices, want)
	}
}

// withoutResult turns a cell into a formula without a stored result, as libraries write them.
func withoutResult(f *excelize.File, cell string) error {
	if err := f.SetCellFormula("Sheet1", cell, "1+1"); err != nil {
		return err
	}
	if _, err := f.WriteToBuffer(); err != nil {
		return err
	}
	const part = "xl/worksheets/sheet1.xml"
	xml, _ := f.Pkg.Load(part)
	f.Sheet.Delete(part)
	f.Pkg.Store(part, bytes.ReplaceAll(xml.([]byte), []byte(` t="str"`), nil))
	return nil
}

func TestFormulasWithoutAResult(t *testing.T) {
	rows := [][]any{{"a", "b"}, {1, 2}, {3}, {"Total"}}
	_, err := CSV("t.xlsx", newWorkbook(t, rows, func(f *excelize.File) error { return withoutResult(f, "B3") }), "", 1<<24)
	if err == nil || !strings.Contains(err.Error(), "cell B3 has a formula without a stored result") {
		t.Errorf("among the data: %v", err)
	}
	if _, notices := read(t, newWorkbook(t, rows, func(f *excelize.File) error { return withoutResult(f, "B4") })); !strings.Contains(notices, "cell B4") {
		t.Errorf("in the last row: %q", notices)
	}
	if _, notices := read(t, newWorkbook(t, rows, func(f *excelize.File) error { return f.SetCellFormula("Sheet1", "B3", `""`) })); !strings.Contains(notices, "cell B3") {
		t.Errorf("with an empty text as its result: %q", notices)
	}
}

func TestErrorsNameTheCell(t *testing.T) {
	rows := [][]any{{"note", "n", "x"}, {"two\nlines", 1, 1.5}, {"a", 2, 2.5}, {"b, \"c\"\nd", 3, "#DIV/0!"}, {"e", 4, 3.5}}
	rs, err := file.OpenRows("t.xlsx", newWorkbook(t, rows, func(*excelize.File) error { return nil }), file.Options{Workbook: CSV})
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	for err == nil {
		var c file.Chunk
		if c, err = rs.Next(10); err == nil {
			c.Rows.Release()
		}
	}
	if !strings.HasPrefix(err.Error(), `t.xlsx:4:3: sheet "Sheet1", cell C4: `) || file.DetectedLayoutOf(rs).Sheet != "Sheet1" {
		t.Error(err)
	}
}

// Percentages and times of a workbook mean the same as those of a CSV file that began the topic.
func TestCellsFitATopicOfCSV(t *testing.T) {
	first, err := file.OpenRows("t.csv", strings.NewReader("share,at\n7%,2026-01-01 12:00\n"), file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	book := newWorkbook(t, [][]any{{"share", "at"}, {0.07, 46023.5}}, func(f *excelize.File) error {
		percent, err1 := f.NewStyle(&excelize.Style{NumFmt: 9})
		moment, err2 := f.NewStyle(&excelize.Style{NumFmt: 22})
		return errors.Join(err1, err2, f.SetCellStyle("Sheet1", "A2", "A2", percent), f.SetCellStyle("Sheet1", "B2", "B2", moment))
	})
	opts := file.Options{Workbook: CSV}
	opts.AddTopicTypes(first.Schema())
	rs, err := file.OpenRows("t.xlsx", book, opts)
	if err != nil {
		t.Fatal(err)
	}
	defer rs.Close()
	c, err := rs.Next(1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Rows.Release()
	if share, at := c.Rows.Column(0).ValueStr(0), c.Rows.Column(1).ValueStr(0); share != "7" || at != "2026-01-01T12:00:00Z" || !rs.Schema().Equal(first.Schema()) {
		t.Errorf("%s and %s in %v", share, at, rs.Schema())
	}
}
