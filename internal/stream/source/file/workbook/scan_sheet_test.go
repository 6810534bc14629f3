package workbook

import (
	"bytes"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/xuri/excelize/v2"
	"pgregory.net/rapid"
)

// The scanner finds the values and styles that excelize finds, with shared and with inline texts.
func TestScannerAgreesWithExcelize(t *testing.T) {
	values := rapid.SampledFrom([]any{nil, 1, -2.5, 1e21, true, "a", "007", " <b> & \"c\"\r\nd ", "_x0041_", "ü\x01", time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)})
	rapid.Check(t, func(t *rapid.T) {
		check := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		rows, inline := rapid.SliceOfN(rapid.SliceOfN(values, 0, 5), 1, 6).Draw(t, "rows"), rapid.Bool().Draw(t, "inline")
		written := excelize.NewFile()
		defer written.Close()
		if inline {
			w, err := written.NewStreamWriter("Sheet1")
			check(err)
			for i, row := range rows {
				check(w.SetRow(cellAddress(1, 2*i), row))
			}
			check(w.Flush())
		}
		for i := 0; !inline && i < len(rows); i++ {
			check(written.SetSheetRow("Sheet1", cellAddress(1, 2*i), &rows[i]))
		}
		var b bytes.Buffer
		check(written.Write(&b))
		f, err := excelize.OpenReader(&b, excelize.Options{RawCellValue: true})
		check(err)
		defer f.Close()
		shared, err := sharedStrings(f, "Sheet1")
		data, missing := sheetXML(f, "Sheet1")
		check(errors.Join(err, missing))
		var got, want []cell
		_, err = scanSheet(data, shared, func(c *cell) { got = append(got, cell{column: c.column, row: c.row, style: c.style, value: c.value}) })
		all, unread := f.GetRows("Sheet1")
		check(errors.Join(err, unread))
		for i, row := range all {
			for k, value := range row {
				style, _ := f.GetCellStyle("Sheet1", cellAddress(k, i))
				if value != "" {
					want = append(want, cell{column: k, row: i, style: style, value: value})
				}
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%+v, want %+v", got, want)
		}
	})
}

// Other programs write prefixes, omit positions, indent, and add runs and pronunciations to texts.
const foreignSheet = `<?xml version="1.0"?><x:worksheet xmlns:x="ns"><x:cols><x:col style='4' min="2" max="2"/></x:cols><x:sheetData>
	<x:row><x:c t="s"><x:v> 0 </x:v></x:c> <x:c><x:v>1.5</x:v></x:c></x:row> <x:row/>
	<x:row s="7"><x:c t="inlineStr"><x:is><x:r><x:t>a&#10;</x:t></x:r> <x:r><x:t><![CDATA[&lt;]]></x:t></x:r><x:rPh><x:t>no</x:t></x:rPh></x:is></x:c>
	<x:c r="D3"><x:f>A1</x:f><x:v/></x:c></x:row></x:sheetData><x:mergeCells><x:mergeCell ref="A1:A2"/></x:mergeCells></x:worksheet>`

func TestSheetOfAnotherProgram(t *testing.T) {
	var got []cell
	merged, err := scanSheet([]byte(foreignSheet), []string{"text"}, func(c *cell) { got = append(got, *c) })
	want := []cell{
		{kind: "s", value: "text"}, {column: 1, style: 4, value: "1.5"},
		{row: 2, kind: "inlineStr", style: 7, value: "a\n&lt;"}, {row: 2, column: 3, style: 7, hasFormula: true},
	}
	if err != nil || !slices.Equal(got, want) || !slices.Equal(merged, []string{"A1:A2"}) {
		t.Errorf("%+v, %v, %v", got, merged, err)
	}
	for name, c := range map[string]struct {
		data   string
		shared []string
	}{"cut short": {foreignSheet[:200], []string{"text"}}, "without its texts": {foreignSheet, nil}} {
		if _, err := scanSheet([]byte(c.data), c.shared, func(*cell) {}); err == nil {
			t.Errorf("a sheet that is %s is read", name)
		}
	}
}

func FuzzScanSheet(f *testing.F) {
	f.Add([]byte(foreignSheet))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, _ = scanSheet(bytes.Clone(data), []string{"text"}, func(c *cell) {
			if cellAddress(c.column, c.row) == "" {
				t.Errorf("cell %+v lies outside the sheet", c)
			}
		})
	})
}
