package main

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/workbook"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// readFlags are those that say how text files are written, where that cannot be told from them.
func readFlags(cmd *cobra.Command, o *file.Options) {
	fl := cmd.Flags()
	o.Workbook = workbook.CSV
	fl.StringVar(&o.Sheet, "sheet", "", "sheet of an Excel workbook (default the first one with a table)")
	fl.BoolVar(&o.NoHeader, "no-header", false, "the first line of csv and tsv is data; columns are named c0, c1, …")
	fl.BoolVar(&o.Header, "header", false, "always treat the first line of csv and tsv as the header")
	fl.StringSliceVar(&o.Missing, "missing", nil, "words in csv and tsv that mean a missing value in any column, such as NA,?")
	fl.StringVar(&o.Encoding, "encoding", "", "encoding of a text file, such as iso-8859-2 or shift_jis (default: detected)")
	fl.Var(decimalFlag{&o.Decimal}, "decimal", "decimal mark of csv and tsv, point or comma (default: detected per column)")
	fl.Var(datesFlag{&o.Dates}, "dates", "order of dates such as 01/02/2024: dmy (1 February) or mdy (default: detected per column)")
	_ = cmd.RegisterFlagCompletionFunc("decimal", cobra.FixedCompletions([]string{"point", "comma"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("dates", cobra.FixedCompletions([]string{string(file.DayFirst), string(file.MonthFirst)}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("encoding", cobra.NoFileCompletions)
}

// valueFlags returns the flags in o that change the values of rows, but not the identity of the input.
func valueFlags(o *file.Options) (flags []string) {
	for name, set := range map[string]bool{
		"--dates": o.Dates != "", "--decimal": o.Decimal != 0, "--encoding": o.Encoding != "", "--missing": len(o.Missing) > 0, "--schema": len(o.Columns) > 0,
	} {
		if set {
			flags = append(flags, name)
		}
	}
	slices.Sort(flags)
	return flags
}

// decimalFlag is a decimal mark by name.
type decimalFlag struct{ mark *byte }

func (decimalFlag) Type() string { return "string" }

func (f decimalFlag) String() string {
	if f.mark == nil || *f.mark == 0 {
		return ""
	}
	return string(*f.mark)
}

func (f decimalFlag) Set(s string) error {
	switch s {
	case "point", ".":
		*f.mark = '.'
	case "comma", ",":
		*f.mark = ','
	default:
		return fmt.Errorf("use point or comma")
	}
	return nil
}

// datesFlag is an order of dates.
type datesFlag struct{ order *file.Order }

func (datesFlag) Type() string { return "string" }

func (f datesFlag) String() string {
	if f.order == nil {
		return ""
	}
	return string(*f.order)
}

func (f datesFlag) Set(s string) error {
	switch o := file.Order(strings.ToLower(s)); o {
	case file.DayFirst, file.MonthFirst:
		*f.order = o
		return nil
	}
	return fmt.Errorf("use dmy or mdy")
}

// skipped is what a schema file has in place of a type for a column that is left out.
const skipped = "skip"

// readSchema reads lines NAME: TYPE.
func readSchema(name string) ([]file.ColumnType, error) {
	data, err := readWhole(name, "a schema file", maxSchemaBytes)
	if err != nil {
		return nil, err
	}
	var out []file.ColumnType
	lines := map[string]int{}
	names := append(rows.TypeNames(), skipped)
	for i, line := range strings.Split(string(bytes.TrimPrefix(data, []byte("\xEF\xBB\xBF"))), "\n") {
		line, _, _ = strings.Cut(line, "#")
		if line = strings.TrimSpace(line); line == "" {
			continue
		}
		place := tidemill.Place{File: name, Line: i + 1}
		bad := func(what, remedy string) error {
			return &tidemill.InputError{Place: place, What: what, Remedy: remedy}
		}
		at := strings.LastIndexByte(line, ':')
		if at < 1 {
			return nil, bad(fmt.Sprintf("%q is no column", line), "write NAME: TYPE")
		}
		c := file.ColumnType{Name: strings.TrimSpace(line[:at]), Place: place}
		typ := strings.TrimSpace(line[at+1:])
		if c.Type = rows.TypeOf(typ); c.Type == nil && typ != skipped {
			remedy := "use " + strings.Join(names, ", ")
			if near := tidemill.Nearest(typ, names); near != "" {
				remedy = fmt.Sprintf("did you mean %q?", near)
			}
			return nil, bad(fmt.Sprintf("unknown type %q", typ), remedy)
		}
		if first := lines[c.Name]; first > 0 {
			return nil, bad(fmt.Sprintf("column %q stands in line %d, too", c.Name, first), "keep one of the two")
		}
		lines[c.Name] = i + 1
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, &tidemill.InputError{Place: tidemill.Place{File: name}, What: "the schema file is empty", Remedy: "write a line NAME: TYPE for each column"}
	}
	return out, nil
}
