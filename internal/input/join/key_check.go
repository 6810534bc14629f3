package join

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
)

// # Checking the keys
//
// A label without a row is normal, so their share alone is no reason to stop. The check looks for signs that the rows exist under another
// key or time. It counts only labels from periods that have rows, and samples the keys beyond 131,072.
//
//   - keys match once case, punctuation, leading zeros and a final .0 are ignored: 5 % of up to 200 consecutive labels and at least 5, or
//     half and at least 2
//   - long numbers look rounded on one side only: 5 % of those labels, and at least 10
//   - text keys have a length, letters or punctuation that no row's key has: 20 % of those labels, and at least 10
//   - hardly any label matches: fewer than 5, and under 0.5 % of at least 10 labels; 100 in a running pipe
//   - labels have stopped matching: 50 keys in a row over half a window, where 30 matches were to be expected
//   - no label lies in its row's window: 50 labels; 100 in a running pipe
//   - most labels have no time: 10 labels
//
// A running pipe lets its rows wait once five keys are unknown and none has matched. submit runs the check itself on up to two million rows
// and labels. A pipe checks a longer history before it writes a row.

// The limits of a KeyCheck. The note above documents them.
const (
	// maxKeys is the number of event keys above which only a sample of the keys is checked.
	maxKeys = 1 << 17
	// blockLabels is the number of consecutive labels among which the misspelt ones are counted, so that a recent change is not
	// diluted by a long history.
	blockLabels = 200
	// The join stops if hardly any of this many labels names an event. A running pipe needs more, since it asks again every second.
	minLabelsOfHistory, minLabelsLive = 10, 100
	// minUnmatchedRun is the least number of consecutive unknown keys that shows that labels have stopped matching.
	minUnmatchedRun = 50
	// minMistimed is the least number of labels outside their events' windows that shows that the times are wrong.
	minMistimed = 50
	// minUnknownKeys is the number of unknown keys from which events wait for the first label that names one of them.
	minUnknownKeys = 5
	exampleKeys    = 3
)

// A KeyCheck finds out whether the labels fail to name their events, so that these would become negative. A label without an
// event is normal: it may belong to an earlier event, to one that an earlier pipe has filtered out, or to a user without events.
// The check therefore objects only if keys would match in another spelling or have another form, if hardly any label matches, if
// labels have stopped matching, or if none lies in its event's window.
//
// Give it labels and events in rounds: AddLabels, AddEvents, and then Check. It is not safe for concurrent use.
type KeyCheck struct {
	Window
	// Labels and Events name the two key columns in messages, as in `column "id" of payments`.
	Labels, Events string
	// Live means that further labels will arrive. Proven means that an earlier process has found the keys to match.
	Live, Proven bool

	// A key is checked if its folded form is in named, or has none of the bits of mask. named holds the labels' keys from before
	// the first event, so that few labels are all checked against any number of events.
	named map[uint64]bool
	mask  uint64

	keys          map[uint64]eventKey // by exact hash
	folded        map[uint64]uint64   // the exact hash of a key, by the hash of its folded form
	forms         map[keyForm]bool    // the forms of the events' keys
	periods       map[int64]bool      // the periods, of the length period(), that have an event
	begin, latest int64               // times of the first and the newest events; valid if keys is not nil
	forgotten     int64               // value of latest at the last call to forget
	rounded       int                 // number of entries in keys that look rounded
	eventExamples []string

	pending         []labelKey // labels that no event has matched, and whose events may still come
	block           keyBlock
	judged, matched int // labels whose events would have been seen, and the labels that name one
	timed, untimed  int
	inTime          int // labels that name an event and may lie in its window
	mistimed        int // the other labels that name one
	timeExamples    []string
	unknown         map[uint64]bool // keys of the unmatched labels since the last match, up to maxKeys
	unknownSpan     timeSpan
	run             int // the part of judged since the last match
	labelExamples   []string
	untimedExamples []string
}

type eventKey struct {
	spelling
	first, last int64 // times of the key's oldest and newest events
}

type labelKey struct {
	spelling
	exact uint64
	time  int64
}

// A keyBlock counts the outcomes of up to blockLabels labels.
type keyBlock struct {
	labels, unmatched      int
	misspelt               int      // unmatched labels whose folded key is an event's
	rounded                int      // unmatched labels with a long number that is rounded while the events' are not, or the other way round
	foreign                int      // unmatched labels with a form of key that no event has
	pairs, numbers, others []string // examples of the three kinds
}

func (c *KeyCheck) period(t int64) int64 { return clampTime(t) / max(c.Within/2, minute) }

func (c *KeyCheck) isChecked(folded uint64) bool { return folded&c.mask == 0 || c.named[folded] }

// AddLabels takes the labels that Reader.Labels has returned, and their key column.
func (c *KeyCheck) AddLabels(key arrow.Array, labels []Label) {
	if c.Own {
		return
	}
	if c.named == nil {
		c.named = map[uint64]bool{}
	}
	column := newKeyColumn(key)
	for i, l := range labels {
		if !l.Match && !l.Keyless {
			continue
		}
		if l.Time == NoTime {
			if l.Match {
				c.untimed++
				c.untimedExamples = addExample(c.untimedExamples, column.spelling(i, 0).text)
			}
			continue
		}
		c.timed++
		folded := column.foldedHash(i, l.Key)
		if c.keys == nil && len(c.named) < maxKeys/2 {
			c.named[folded] = true
		}
		if c.isChecked(folded) {
			c.pending = append(c.pending, labelKey{column.spelling(i, folded), l.Key, clampTime(l.Time)})
		}
	}
}

// AddEvents takes the key column and the times of some events.
func (c *KeyCheck) AddEvents(key arrow.Array, times []int64) error {
	sorted := sortedValidTimes(times)
	if c.Own || len(sorted) == 0 {
		return nil
	}
	if c.keys == nil {
		c.keys, c.folded, c.periods, c.unknown = map[uint64]eventKey{}, map[uint64]uint64{}, map[int64]bool{}, map[uint64]bool{}
		c.forms, c.begin, c.latest = map[keyForm]bool{}, farthest, -farthest
	}
	wrong := min(len(sorted)-1, ClockRows) / 2 // this many times at each end may be wrong
	c.begin, c.latest = min(c.begin, sorted[wrong]), max(c.latest, sorted[len(sorted)-1-wrong])
	for i, t := range sorted {
		if i == 0 || c.period(t) != c.period(sorted[i-1]) {
			c.periods[c.period(t)] = true
		}
	}
	hashes := make([]uint64, len(times))
	if err := new(feature.Reader).Keys(hashes, 1, key); err != nil {
		return err
	}
	column := newKeyColumn(key)
	c.eventExamples = nil
	for i, exact := range hashes {
		if i < exampleKeys {
			c.eventExamples = addExample(c.eventExamples, column.spelling(i, 0).text)
		}
		folded := column.foldedHash(i, exact)
		if column.isNull(i) || !c.isChecked(folded) {
			continue
		}
		k, known := c.keys[exact]
		if !known {
			k = eventKey{column.spelling(i, folded), times[i], sorted[0]}
			c.folded[folded], c.forms[k.form] = exact, true
			if k.rounded {
				c.rounded++
			}
		}
		k.first, k.last = min(k.first, times[i]), max(k.last, times[i])
		c.keys[exact] = k
	}
	if len(c.keys) > maxKeys && c.mask < 1<<32 {
		c.mask = c.mask<<1 | 1
		c.forget(-farthest)
	}
	return nil
}

// forget drops the keys that are no longer checked, or whose events all precede t.
func (c *KeyCheck) forget(t int64) {
	clear(c.folded)
	c.rounded = 0
	for exact, k := range c.keys {
		if k.last < t || !c.isChecked(k.folded) {
			delete(c.keys, exact)
			continue
		}
		c.folded[k.folded] = exact
		if k.rounded {
			c.rounded++
		}
	}
	maps.DeleteFunc(c.periods, func(p int64, _ bool) bool { return p < c.period(t) })
}

// Check compares the labels with the events so far. It returns an input error with examples if the join must stop.
func (c *KeyCheck) Check() error {
	if c.untimed >= minLabelsOfHistory && c.untimed > c.timed {
		return tidemill.Invalid("%d of %d labels have no readable time, such as those with %s in %s, so most rows with a label would be left out",
			"give each label its time, or compare another time column", c.untimed, c.untimed+c.timed, strings.Join(c.untimedExamples, ", "), c.Labels)
	}
	if c.keys == nil {
		return nil
	}
	slices.SortStableFunc(c.pending, func(a, b labelKey) int { return cmp.Compare(a.time, b.time) })
	waiting := c.pending[:0]
	for _, l := range c.pending {
		if c.isChecked(l.folded) && !c.judge(l) {
			waiting = append(waiting, l)
		}
		if c.block.labels == blockLabels {
			if err := c.checkSpelling(); err != nil {
				return err
			}
			c.block = keyBlock{}
		}
	}
	c.pending = waiting
	if err := c.checkSpelling(); err != nil {
		return err
	}
	if keep := 2*c.Within + hour; c.Live && c.latest > c.forgotten+keep/4 {
		c.forgotten = c.latest
		c.forget(c.latest - keep)
	}
	return c.checkMatches()
}

// judge counts a label. It returns false if the label's event may still come.
func (c *KeyCheck) judge(l labelKey) bool {
	b := &c.block
	if k, ok := c.keys[l.exact]; ok {
		c.judgeTime(l, k)
		b.labels++
		c.judged, c.matched, c.run, c.labelExamples = c.judged+1, c.matched+1, 0, nil
		clear(c.unknown)
		return true
	}
	near, misspelt := c.folded[l.folded]
	p := c.period(l.time)
	switch {
	case misspelt:
		b.misspelt++
		b.pairs = addExample(b.pairs, l.text+" for "+c.keys[near].text)
	case l.time > c.latest:
		return false
	case !c.periods[p] && !c.periods[p-1] && !c.periods[p-2]:
		return true
	}
	b.labels, b.unmatched = b.labels+1, b.unmatched+1
	if share := 100 * c.rounded / max(1, len(c.keys)); l.long && ((l.rounded && share < 60) || (!l.rounded && share > 95)) {
		b.rounded++
		b.numbers = addExample(b.numbers, l.text)
	}
	if len(c.unknown) == 0 {
		c.unknownSpan.from = l.time
	}
	c.unknownSpan.to = l.time
	if len(c.unknown) < maxKeys {
		c.unknown[l.exact] = true
	}
	c.labelExamples = addExample(c.labelExamples, l.text)
	if l.time >= c.begin+c.Within { // an earlier label may belong to an event before the first
		c.judged, c.run = c.judged+1, c.run+1
		if l.form.length > 0 && !c.forms[l.form] {
			b.foreign++
			b.others = addExample(b.others, l.text)
		}
	}
	return true
}

// judgeTime counts whether a label may lie in the window of an event with its key.
func (c *KeyCheck) judgeTime(l labelKey, k eventKey) {
	switch {
	case l.time >= k.first && l.time-c.Within <= k.last:
		c.inTime++
	case l.time >= c.begin+c.Within && l.time <= c.latest: // otherwise the label's event may be out of sight
		if c.mistimed++; c.mistimed <= exampleKeys {
			show := func(t int64) string { return time.UnixMilli(t).UTC().Format(time.RFC3339) }
			c.timeExamples = append(c.timeExamples, fmt.Sprintf("%s has a label at %s and a row at %s", l.text, show(l.time), show(k.last)))
		}
	}
}

// checkSpelling returns an error if many labels of the block would match in another spelling.
func (c *KeyCheck) checkSpelling() error {
	b := &c.block
	isMany := func(n int) bool { return (n >= 5 && 20*n >= b.labels) || (n >= 2 && 2*n >= b.labels) }
	// Where the events' own keys often differ only in their spelling, as short codes do, a label is also misspelt by chance.
	byChance := 4 * b.unmatched * (len(c.keys) - len(c.folded)) / max(1, len(c.keys))
	switch {
	case isMany(b.misspelt) && b.misspelt > byChance:
		return tidemill.Invalid("%d of %d consecutive labels match no row only because their keys are spelt differently, so their rows would count as having none: %s has %s in %s",
			"write the keys alike on both sides; for a topic, copy it with a pipe that applies TRIM, LOWER or UPPER to the key, and join the copy",
			b.misspelt, b.labels, c.Labels, strings.Join(b.pairs, ", "), c.Events)
	case b.rounded >= 10 && isMany(b.rounded) && 10*b.rounded >= 9*b.unmatched:
		return tidemill.Invalid("%d of %d consecutive labels match no row, and the keys on one side seem to have been rounded, so rows would lose their labels: %s",
			"export the keys again as text; a spreadsheet keeps only 15 digits of a number", b.rounded, b.labels, c.describeBothSides(b.numbers))
	case b.foreign >= 10 && 5*b.foreign >= b.labels && len(c.keys) >= 20*len(c.forms):
		return tidemill.Invalid("%d of %d consecutive labels match no row, and have keys of another form than the rows, so rows may lose their labels: %s",
			"write the keys alike on both sides; if these labels belong to other rows, exclude them in the subquery's WHERE", b.foreign, b.labels, c.describeBothSides(b.others))
	}
	return nil
}

// checkMatches returns an error if hardly any label has matched, or if none has for far longer than their earlier share makes plausible.
func (c *KeyCheck) checkMatches() error {
	const remedy = "compare the columns that hold the same key, and write the keys alike on both sides"
	least := minLabelsOfHistory
	if c.Live {
		least = minLabelsLive
	}
	switch {
	case !c.Proven && c.judged >= least && c.matched < 5 && 200*c.matched < c.judged:
		return tidemill.Invalid("%d of %d labels match no row, so the rows would count as having none: %s", remedy, c.judged-c.matched, c.judged, c.describeBothSides(c.labelExamples))
	case len(c.unknown) >= minUnmatchedRun && c.run*c.matched >= 30*(c.judged-c.run+1) && c.unknownSpan.to-c.unknownSpan.from >= c.Within/2:
		return tidemill.Invalid("the last %d labels match no row, although earlier ones did, so the rows would count as having none: %s", remedy, c.run, c.describeBothSides(c.labelExamples))
	case !c.Proven && c.inTime == 0 && c.mistimed >= max(least, minMistimed):
		return tidemill.Invalid("%d labels name a row, and none lies in that row's interval, so the rows would count as having none: %s",
			"give both time columns the same time zone and precision, or lengthen the interval", c.mistimed, strings.Join(c.timeExamples, "; "))
	}
	return nil
}

// Warning returns a message if several labels have come and none has matched yet. Events should then wait.
func (c *KeyCheck) Warning() string {
	if !c.Live || c.matched > 0 || len(c.unknown) < minUnknownKeys {
		return ""
	}
	return "no label has matched a row yet, so rows wait: " + c.describeBothSides(c.labelExamples)
}

func (c *KeyCheck) describeBothSides(labels []string) string {
	return fmt.Sprintf("%s has %s, and %s has %s", c.Labels, strings.Join(labels, ", "), c.Events, strings.Join(c.eventExamples, ", "))
}

func addExample(examples []string, text string) []string {
	if len(examples) == exampleKeys || slices.Contains(examples, text) {
		return examples
	}
	return append(examples, text)
}
