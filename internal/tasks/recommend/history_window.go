package recommend

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// # Bounded memory
//
// An item has a row of counts, its list and its name. It is unknown once its count of the longest half-life is below a quarter, which is
// 2.1 million rows after a single event. Servers then remove its rows. Ids are 48-bit hashes of the names.
//
// A history is an ordinary windowed aggregate, so replicas and the judge follow it from the topic. Its page has 8 slots at first, then 48,
// then all. It expires between one and two windows after the user's last event. Submit measures the rate of new users in the first 100,000
// rows, and shortens the window from a year until a million users arrive in it. Without that, five-event sessions at 1,000 events a second
// would take 7 GB a day.

// A user's history takes memory until its window has passed. The window is a year, unless over usersPerWindow users would
// arrive in it.
const (
	day            = 24 * time.Hour
	longestWindow  = 365 * day
	shortestWindow = time.Hour
	usersPerWindow = 1_000_000
	// The rate of new users is measured on the first windowSampleRows rows, if there are at least minWindowSampleRows.
	windowSampleRows, minWindowSampleRows = 100_000, 1000
)

// chooseWindow returns the window of a history of n events. It notes if the sample's histories are cut.
func chooseWindow(ctx context.Context, j *autospec.Job, s *tidemill.Spec, n int) (time.Duration, error) {
	batches, err := j.FirstRows(ctx, s, windowSampleRows)
	defer rows.ReleaseAll(batches)
	if err != nil {
		return 0, err
	}
	var (
		times []int64
		users []string
	)
	clock := feature.NewEventTimeReader(s, j.Info.Schema)
	for _, b := range batches {
		times, users = append(times, clock.Times(nil, b)...), appendUsers(users, b, s.Recommend.By)
	}
	window := windowForArrivals(times, users)
	if window < longestWindow {
		j.Note(fmt.Sprintf("about %s new users arrive in %s, so histories reach back that far, to bound their memory; to change it, set within of the column %s",
			numtext.Count(usersPerWindow), windowed.Span(window), task.HistoryColumn))
	}
	if cut := countCutHistories(times, users, n, window); cut > 0 {
		s.Choice.Notes = append(s.Choice.Notes, fmt.Sprintf("a history holds a user's last %d events within %s, which cuts it for %s of the users in the first %s rows. %s: false leaves out only the history; send older items in %s",
			n, windowed.Span(window), numtext.Count(int64(cut)), numtext.Count(int64(len(users))), task.RepeatsInput, task.ExcludeInput))
	}
	return window, nil
}

// countCutHistories returns the number of users who have more than n events, or an event that is a window before the last row.
func countCutHistories(times []int64, users []string, n int, window time.Duration) int {
	events, cut := map[string]int{}, map[string]bool{}
	for i, ms := range times {
		events[users[i]]++
		if events[users[i]] > n || (ms != feature.NoTime && ms+window.Milliseconds() < times[len(times)-1]) {
			cut[users[i]] = true
		}
	}
	return len(cut)
}

// appendUsers appends the key of each row. It omits a part that the job computes.
func appendUsers(dst []string, b arrow.RecordBatch, by []string) []string {
	var columns []arrow.Array
	for _, name := range by {
		for _, at := range b.Schema().FieldIndices(name) {
			columns = append(columns, b.Column(at))
		}
	}
	parts := make([]string, len(columns))
	for i := range int(b.NumRows()) {
		for k, column := range columns {
			parts[k] = column.ValueStr(i)
		}
		dst = append(dst, strings.Join(parts, "\x00"))
	}
	return dst
}

// windowForArrivals returns the time in which usersPerWindow users arrive, within the limits of a window. It measures the rate in
// the later half of the rows, because at first every user is new.
func windowForArrivals(times []int64, users []string) time.Duration {
	n := len(users)
	if n < minWindowSampleRows || len(times) != n {
		return longestWindow
	}
	seen, early := map[string]bool{}, 0
	for i, user := range users {
		if i == n/2 {
			early = len(seen)
		}
		seen[user] = true
	}
	later := slices.DeleteFunc(slices.Sorted(slices.Values(times[n/2:])), func(ms int64) bool { return ms == feature.NoTime })
	if len(later) == 0 || len(seen) == early {
		return longestWindow
	}
	const middle = 0.8 // a few wrong times must not change the span
	span := float64(later[len(later)*9/10]-later[len(later)/10]) / middle
	ms := span * usersPerWindow / float64(len(seen)-early)
	if span == 0 || ms >= float64(longestWindow.Milliseconds()) {
		return longestWindow
	}
	window := time.Duration(ms) * time.Millisecond
	if window > day {
		return window.Truncate(day)
	}
	return max(shortestWindow, window.Truncate(time.Hour))
}
