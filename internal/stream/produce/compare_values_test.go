package produce

import (
	"errors"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A file that is read differently than before is refused, and its new rows are not appended.
func TestOtherReadingIsRefused(t *testing.T) {
	s := mem.New(mem.Config{})
	defer s.Close()
	const text = "day,n\n03/04/2026,1\n04/04/2026,2\n"
	for _, c := range []struct {
		text  string
		order file.Order
		rows  int64
		err   error
	}{
		{text, file.MonthFirst, 2, nil},
		{text + "05/04/2026,3\n", file.DayFirst, 0, tidemill.ErrInvalid},
		{text + "05/04/2026,3\n", file.MonthFirst, 1, nil},
		{text + "05/04/2026,3\n06/04/2026,4.5\n", file.MonthFirst, 1, nil},
		{text + "05/04/2026,3\n06/04/2026,4.5\n", file.MonthFirst, 0, nil},
	} {
		res, err := Run(t.Context(), s, Config{Topic: "t", Files: []string{write(t, "a.csv", c.text)}, Read: file.Options{Dates: c.order}})
		if !errors.Is(err, c.err) || res.Rows != c.rows {
			t.Errorf("%+v: %+v, %v", c, res, err)
		}
	}
}
