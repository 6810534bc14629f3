package autospec

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
)

// PeriodColumn is a column that names months, quarters or years, such as 2024-01.
type PeriodColumn struct {
	Name    string
	Format  *series.PeriodFormat
	Numeric bool
}

// FindPeriodColumn returns the column of period names that stands for the time in a job with a label delay, and whether there is
// one. It is the job's time column, or else the column with the shortest periods in a sample without times.
//
// A number such as 2024 may be anything. It counts only in the first column or under a name such as year, and only if the delay is
// at least one period.
func FindPeriodColumn(s *tidemill.Spec, schema *arrow.Schema, sample []arrow.RecordBatch) (found PeriodColumn, ok bool) {
	if s.Label.Delay.Time <= 0 || s.Time.Column == "" && len(TimeColumns(schema, sample)) > 0 {
		return found, false
	}
	named := false
	for i, f := range schema.Fields() {
		stated := f.Name == s.Time.Column
		if !stated && (s.Time.Column != "" || f.Name == s.Label.Column || slices.Contains(s.Ignore, f.Name) || NameSuggestsBirthDate(f.Name)) {
			continue
		}
		col := readColumn(f, sample)
		format := col.periodFormat()
		if format == nil || IsComputedColumn(s, f.Name) {
			continue
		}
		fits := stated || nameSuggestsPeriod(f.Name)
		if format.IsDigits() && (!fits && i > 0 || s.Label.Delay.Time < series.MinDurationOfMonths(format.Months)) {
			continue
		}
		if !ok || format.Months < found.Format.Months || format.Months == found.Format.Months && fits && !named {
			found, ok, named = PeriodColumn{f.Name, format, col.kind == number}, true, fits
		}
	}
	return found, ok
}

// periodFormat returns the format in which all values of the column name periods, or nil.
func (c *column) periodFormat() (format *series.PeriodFormat) {
	for i, ok := range c.present {
		if !ok || c.kind != text && c.kind != number || c.formatValue(i) == "" {
			continue
		}
		f := series.PeriodFormatOf(c.formatValue(i))
		if f == nil || format != nil && f != format {
			return nil
		}
		format = f
	}
	return format
}

func nameSuggestsPeriod(name string) bool {
	name = strings.ToLower(name)
	return name == "ds" || name == "fy" || nameSuggestsTime(name) ||
		slices.ContainsFunc([]string{"year", "yr", "quarter", "month", "period", "season", "yyyy"}, func(w string) bool { return strings.Contains(name, w) })
}

// SetAsTime makes the starts of the periods the time column of s.
func (p PeriodColumn) SetAsTime(s *tidemill.Spec) {
	start := p.Format.StartColumn(p.Name, p.Numeric)
	s.Columns, s.Time.Column = append(slices.Clip(s.Columns), start), start.Name
}

// describePeriodColumn returns the reason for which a column of period names is no feature.
func describePeriodColumn(s *tidemill.Spec, format *series.PeriodFormat) string {
	example := format.Name(time.Date(2024, time.January, 1, 0, 0, 0, 0, time.UTC))
	return fmt.Sprintf("periods such as %s: the model reads them as the time %s", example, s.Time.Column)
}
