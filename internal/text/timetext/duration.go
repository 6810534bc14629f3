package timetext

import (
	"regexp"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
)

// leadingDays matches a number of days or weeks at the start of a duration.
var leadingDays = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)([dw])`)

// ParseDuration is like time.ParseDuration, but also accepts leading weeks and days, as in 8w, 1.5d or 1w2d12h. A day has 24 hours.
// Errors wrap tidemill.ErrInvalid.
func ParseDuration(text string) (time.Duration, error) {
	inHours, rest := "", text
	for m := leadingDays.FindStringSubmatch(rest); m != nil; m = leadingDays.FindStringSubmatch(rest) {
		hours, _ := strconv.ParseFloat(m[1], 64) // a number that is too large is refused below
		hours *= 24
		if m[2] == "w" {
			hours *= 7
		}
		inHours += strconv.FormatFloat(hours, 'f', 8, 64) + "h"
		rest = rest[len(m[0]):]
	}
	d, err := time.ParseDuration(inHours + rest)
	if err != nil {
		return 0, tidemill.Invalid("%q is not a duration", "write a number with its unit, such as 200ms, 1m30s, 2h, 7d or 8w", text)
	}
	return d, nil
}
