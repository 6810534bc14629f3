package series

import (
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
)

// PeriodFormat is a way to name a month, a quarter or a year, such as 2024-01. A job whose topic has such names in place of
// times computes its time column from them. Names of one format sort in the order of time.
type PeriodFormat struct {
	Months int // length of a period
	// between is the text between the year and the number of the month or quarter.
	between string
	pattern *regexp.Regexp
}

func newPeriodFormat(months int, between string) *PeriodFormat {
	number := map[int]string{1: "(0[1-9]|1[0-2])", 3: "[1-4]"}[months]
	return &PeriodFormat{months, between, regexp.MustCompile("^(1[7-9]|2[01])[0-9]{2}" + between + number + "$")}
}

var periodFormats = []*PeriodFormat{
	newPeriodFormat(1, "-"), newPeriodFormat(1, "/"), newPeriodFormat(1, "M"), newPeriodFormat(1, ""),
	newPeriodFormat(3, "-Q"), newPeriodFormat(3, "Q"), newPeriodFormat(3, " Q"),
	newPeriodFormat(12, ""),
}

// PeriodFormatOf returns the format of a period's name, or nil if the text is none.
func PeriodFormatOf(text string) *PeriodFormat {
	for _, f := range periodFormats {
		if f.pattern.MatchString(text) {
			return f
		}
	}
	return nil
}

// IsDigits reports whether the format's names are plain numbers.
func (f *PeriodFormat) IsDigits() bool { return f.between == "" }

// StartExpr returns the expression for the first moment of the periods that a column names. numeric tells whether the column holds
// numbers rather than text. The result is null for a value that is no such name.
func (f *PeriodFormat) StartExpr(column string, numeric bool) string {
	text := `"` + strings.ReplaceAll(column, `"`, `""`) + `"`
	if numeric {
		text = "CAST(CAST(" + text + " AS BIGINT) AS VARCHAR)"
	}
	year, number := "SUBSTRING("+text+", 1, 4)", fmt.Sprintf("SUBSTRING(%s, %d, 2)", text, 5+len(f.between))
	switch f.Months {
	case 1:
		return fmt.Sprintf("CAST(%s || '-' || %s || '-01' AS TIMESTAMP)", year, number)
	case 3:
		return fmt.Sprintf("CAST(%s || CASE WHEN %[2]s = '1' THEN '-01' WHEN %[2]s = '2' THEN '-04' WHEN %[2]s = '3' THEN '-07' WHEN %[2]s = '4' THEN '-10' END || '-01' AS TIMESTAMP)", year, number)
	}
	return fmt.Sprintf("CAST(%s || '-01-01' AS TIMESTAMP)", text)
}

// Name returns the name of the period that contains a local time.
func (f *PeriodFormat) Name(local time.Time) string {
	switch f.Months {
	case 1:
		return fmt.Sprintf("%d%s%02d", local.Year(), f.between, local.Month())
	case 3:
		return fmt.Sprintf("%d%s%d", local.Year(), f.between, (local.Month()+2)/3)
	}
	return fmt.Sprint(local.Year())
}

// periodStartSuffix ends the name of a time column that is computed from names of periods.
const periodStartSuffix = ".start"

// StartColumn returns the computed column that holds the times of a column of period names. It takes the same arguments as StartExpr.
func (f *PeriodFormat) StartColumn(column string, numeric bool) tidemill.MemorySpec {
	return tidemill.MemorySpec{Name: column + periodStartSuffix, Expr: f.StartExpr(column, numeric)}
}

// PeriodColumnOf returns the column of period names from which a job computes its time, and a format that gives the same
// expression. The format is nil if the job's time column is not the result of StartColumn.
func PeriodColumnOf(s *tidemill.Spec) (column string, format *PeriodFormat) {
	column = strings.TrimSuffix(s.Time.Column, periodStartSuffix)
	for i := range s.Columns {
		m := &s.Columns[i]
		for _, f := range periodFormats {
			if m.Name == s.Time.Column && (m.Expr == f.StartExpr(column, false) || m.Expr == f.StartExpr(column, true)) {
				return column, f
			}
		}
	}
	return "", nil
}
