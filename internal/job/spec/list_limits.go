package spec

import (
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/series"
	"github.com/tidemill/tidemill/internal/input/windowed"
)

// findLongList returns a problem for the first list of s that exceeds its limit, or nil. It runs before the defaults and the other
// checks, whose work grows with these lists.
func findLongList(s *tidemill.Spec) *problem {
	for _, list := range []struct {
		path, items  string
		length, most int
	}{
		{"series.periods", "periods", len(s.Series.Periods), series.MaxPeriods},
		{"series.by", "key columns", len(s.Series.By), windowed.MaxBy},
	} {
		if list.length > list.most {
			return &problem{Path: list.path, What: fmt.Sprintf("%d %s are too many", list.length, list.items), Remedy: fmt.Sprintf("name %d or fewer", list.most)}
		}
	}
	return nil
}
