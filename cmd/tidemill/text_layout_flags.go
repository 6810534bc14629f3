package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/stream/source/file/workbook"
)

// addTextLayoutFlags adds the flags that override the detected layout of text files. It sets cmd.PreRunE, which reads --schema.
func addTextLayoutFlags(cmd *cobra.Command, o *file.Options) {
	addNotationFlags(cmd, o)
	fl := cmd.Flags()
	fl.StringVar(&o.Sheet, "sheet", "", "sheet of an Excel workbook (default: all with a table, if they have the same columns)")
	fl.BoolVar(&o.NoHeader, "no-header", false, "the first line of csv and tsv is data; columns are named c0, c1, …")
	schema := fl.String("schema", "", "file of column types, one NAME: TYPE per line")
	setFlagHelpGroup(cmd, inputGroup, "sheet", "no-header", "schema")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if *schema != "" {
			o.Columns, err = input.ReadSchema(*schema)
		}
		return err
	}
}

// addNotationFlags adds the layout flags that also apply to the files in --join.
func addNotationFlags(cmd *cobra.Command, o *file.Options) {
	fl := cmd.Flags()
	o.Workbook, o.Parquet = workbook.CSV, parquet.Open
	fl.BoolVar(&o.Header, "header", false, "always treat the first line of csv and tsv as the header")
	fl.StringSliceVar(&o.Missing, "missing", nil, "words in csv and tsv that mean a missing value in any column, such as NA,?")
	fl.StringVar(&o.Encoding, "encoding", "", "encoding of text files without a byte-order mark, such as windows-1252 (default: utf-8)")
	fl.Var(decimalSeparatorFlag{&o.Decimal}, "decimal", "decimal mark of csv and tsv, point or comma (default: detected per column)")
	fl.Var(dateOrderFlag{&o.Dates}, "dates", "order of dates such as 01/02/2024: dmy (1 February), mdy or, in logs, ymd (default: detected per column)")
	fl.BoolVar(&o.FillShort, "fill-short", false, "accept csv and tsv rows with too few fields; the missing last fields are empty")
	setFlagHelpGroup(cmd, inputGroup, "fill-short", "header", "missing", "encoding", "decimal", "dates")
	_ = cmd.RegisterFlagCompletionFunc("decimal", cobra.FixedCompletions([]string{"point", "comma"}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("dates", cobra.FixedCompletions([]string{string(file.DayFirst), string(file.MonthFirst), string(file.YearFirst)}, cobra.ShellCompDirectiveNoFileComp))
	_ = cmd.RegisterFlagCompletionFunc("encoding", cobra.NoFileCompletions)
}

// decimalSeparatorFlag is the value of --decimal: point or comma.
type decimalSeparatorFlag struct{ mark *byte }

func (decimalSeparatorFlag) Type() string { return "string" }

func (f decimalSeparatorFlag) String() string {
	if f.mark == nil || *f.mark == 0 {
		return ""
	}
	return string(*f.mark)
}

func (f decimalSeparatorFlag) Set(s string) error {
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

// dateOrderFlag is the value of --dates: dmy or mdy.
type dateOrderFlag struct{ order *file.Order }

func (dateOrderFlag) Type() string { return "string" }

func (f dateOrderFlag) String() string {
	if f.order == nil {
		return ""
	}
	return string(*f.order)
}

func (f dateOrderFlag) Set(s string) error {
	switch o := file.Order(strings.ToLower(s)); o {
	case file.DayFirst, file.MonthFirst, file.YearFirst:
		*f.order = o
		return nil
	}
	return fmt.Errorf("use dmy, mdy or ymd")
}
