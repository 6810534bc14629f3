package wire

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
)

// PipePrefix begins the keys of pipes, which are jobs without a model: in the records what each does (package pipe), in the sessions
// who runs it, a Piping.
const PipePrefix = "pipes."

// Piping is the value of the lease of the process that runs a pipe: how that stands, for everybody who asks.
type Piping struct {
	Member tidemill.Member `json:"member"`
	// Lineage is that of the record which it runs.
	Lineage string `json:"lineage"`
	// Cut is up to where rows were read and are where they belong.
	Cut tidemill.Cut `json:"cut,omitempty"`
	Lag []Lag        `json:"lag,omitempty"` // by partition
	// Written counts the rows added to the target.
	Written int64 `json:"written,omitempty"`
	// Versions are those that score, by model; 0: a constant answers.
	Versions map[string]int64 `json:"versions,omitempty"`
	// Waiting counts the rows whose labels may still come; Odd the labels that changed nothing, by what was odd about them: they came
	// early, outside their row's time, late when it was settled, or lone without a row.
	Waiting int64            `json:"waiting,omitempty"`
	Odd     map[string]int64 `json:"odd,omitempty"`
	// NotNumbers counts by column the values that are missing because what was computed is no number, or could not be read.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	// LeftOut counts the rows that were not written, by reason. DescribeLeftOut has the reasons.
	LeftOut map[string]int64 `json:"left_out,omitempty"`
	// Trouble says why it does not go on at present.
	Trouble string `json:"trouble,omitempty"`
}

// leftOutReasons describes the keys of Piping.LeftOut.
var leftOutReasons = map[string]string{
	"outage":  "whose labels may have been lost in an outage of the label topic (if such gaps are normal, set labels.silence)",
	"young":   "whose label window ends after the newest event of both topics",
	"ahead":   "whose time is far ahead of the rows that follow",
	"late":    "that arrived too late to be joined (to wait longer, raise time.max_out_of_order)",
	"untimed": "without a time",
	"repeat":  "whose id had come before",
}

// DescribeLeftOut returns a phrase for each count of Piping.LeftOut, such as "3 rows without a time".
func DescribeLeftOut(counts map[string]int64) (phrases []string) {
	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		rows := "rows"
		if counts[reason] == 1 {
			rows = "row"
		}
		phrases = append(phrases, fmt.Sprintf("%d %s %s", counts[reason], rows, cmp.Or(leftOutReasons[reason], "("+reason+")")))
	}
	return phrases
}

// Lag is how far a partition is behind its log.
type Lag struct {
	Rows    int64   `json:"rows"`
	Seconds float64 `json:"seconds"` // about how long the first of them has been there
}

// PipeOrder is a pipe that somebody hands in.
type PipeOrder struct {
	SQL      []byte
	File     string // its name, for errors
	UntilEnd bool   // finish at the end of the topic as it is now
}

// PipeStatus is how a pipe stands.
type PipeStatus struct {
	Name          string
	Topic, Into   string // it reads, and fills
	Labels        string // topic in which the rows' labels come later; "": they do not
	Settles       bool   // it fills Into with all rows of Topic, once their labels are settled
	State, Reason string
	SQL           string       // as it was handed in
	Cut           tidemill.Cut // rows before it are where they belong
	Read          int64        // rows of the topic
	Written       int64        // rows of the target
	Lag           []Lag        // of each partition, while it runs
	Versions      map[string]int64
	Waiting       int64            // see Piping
	Odd           map[string]int64 // likewise
	NotNumbers    map[string]int64 // likewise
	LeftOut       map[string]int64 // likewise
	Member        string           // who runs it; "": nobody at present
	Trouble       string
	Submitted     time.Time

	Within     time.Duration // how long after its row a label may come; 0 without Labels
	TimeColumn string        // column of Into with the time that Within counts from; "" if the pipe does not write it
}
