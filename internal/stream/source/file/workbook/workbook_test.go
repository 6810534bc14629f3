package workbook

import (
	"bytes"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"
)

// A sheet is converted to CSV with numbers in full, dates as dates, and number-like text as text.
func TestCSV(t *testing.T) {
	f := excelize.NewFile()
	defer f.Close()
	day, own, money := 14, "dd.mm.yyyy hh:mm", `#,##0.00 "Md"`
	dates, err := f.NewStyle(&excelize.Style{NumFmt: day})
	if err != nil {
		t.Fatal(err)
	}
	times, err := f.NewStyle(&excelize.Style{CustomNumFmt: &own})
	if err != nil {
		t.Fatal(err)
	}
	amounts, err := f.NewStyle(&excelize.Style{CustomNumFmt: &money})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.NewSheet("Sales"); err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 3, 5, 14, 30, 0, 0, time.UTC)
	for cell, v := range map[string]any{
		"A1": "day", "B1": "at", "C1": "amount", "D1": "paid", "E1": "code", "F1": "note",
		"A2": at.Truncate(24 * time.Hour), "B2": at, "C2": 1234.5678, "D2": true, "E2": "007", "F2": "a, \"b\"\nc",
		"A3": at.AddDate(0, 0, 1).Truncate(24 * time.Hour), "B3": at.Add(time.Hour), "C3": 20, "D3": false, "E3": "8",
	} {
		if err := f.SetCellValue("Sales", cell, v); err != nil {
			t.Fatal(err)
		}
	}
	for area, style := range map[[2]string]int{{"A2", "A3"}: dates, {"B2", "B3"}: times, {"C2", "C3"}: amounts} {
		if err := f.SetCellStyle("Sales", area[0], area[1], style); err != nil {
			t.Fatal(err)
		}
	}
	var file bytes.Buffer
	if err := f.Write(&file); err != nil {
		t.Fatal(err)
	}
	const want = "day,at,amount,paid,code,note\n2026-03-05,2026-03-05T14:30:00Z,1234.5678,true,007,\"a, \"\"b\"\"\nc\"\n2026-03-06,2026-03-05T15:30:00Z,20,false,8,\n"
	for _, sheet := range []string{"", "Sales"} {
		r, err := CSV("t.xlsx", bytes.NewReader(file.Bytes()), sheet, 1<<30)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(r); err != nil || string(got) != want {
			t.Errorf("sheet %q: %q, %v; want %q", sheet, got, err, want)
		}
	}
	for says, open := range map[string]func() (io.Reader, error){
		`no sheet "Sale"`:     func() (io.Reader, error) { return CSV("t.xlsx", bytes.NewReader(file.Bytes()), "Sale", 1<<30) },
		"no sheet with cells": func() (io.Reader, error) { return CSV("t.xlsx", bytes.NewReader(file.Bytes()), "Sheet1", 1<<30) },
		"damaged": func() (io.Reader, error) {
			return CSV("t.xlsx", bytes.NewReader(file.Bytes()[:file.Len()/2]), "", 1<<30)
		},
		"larger than 100 bytes": func() (io.Reader, error) { return CSV("t.xlsx", bytes.NewReader(file.Bytes()), "", 100) },
	} {
		if _, err := open(); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %q", err, says)
		}
	}
}

func TestCoverSheetsBlankRowsAndPadding(t *testing.T) {
	f := excelize.NewFile()
	defer f.Close()
	if _, err := f.NewSheet("data"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		sheet, at string
		row       []any
	}{
		{"Sheet1", "A1", []any{"Exported on Monday"}}, {"Sheet1", "B3", []any{"see the next sheet"}},
		{"data", "A1", []any{"city", "n"}}, {"data", "A2", []any{" Köln ", 1}}, {"data", "A4", []any{"Paris", 2}},
	} {
		if err := f.SetSheetRow(c.sheet, c.at, &c.row); err != nil {
			t.Fatal(err)
		}
	}
	book, err := f.WriteToBuffer()
	if err != nil {
		t.Fatal(err)
	}
	for sheet, want := range map[string]string{"": "city,n\nKöln,1\n\nParis,2\n", "Sheet1": "Exported on Monday,\n\n,see the next sheet\n"} {
		r, err := CSV("t.xlsx", bytes.NewReader(book.Bytes()), sheet, 1<<24)
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(r); string(got) != want {
			t.Errorf("sheet %q is %q, want %q", sheet, got, want)
		}
	}
}
