package tidemill

// What a column was taken for by a job that names no features.
const (
	AsNumber   = "number"
	AsBoth     = "number and category" // a whole number may be a quantity or a name: the model gets both
	AsCategory = "category"
	AsWords    = "words"
	AsNamed    = "category and words" // text whose values come again: the whole and its words
	AsVector   = "vector"             // a list of floats with the same length in every row
	AsTime     = "time"               // hour, weekday, week and month
	AsDate     = "date"               // the same and a number of years: a time that is not the row's own, as of birth
	AsLabel    = "label"
	AsWeight   = "weight"
	AsEarlier  = "earlier labels" // a window over the label, which the job adds
	AsCount    = "count"          // it is no column of the topic but one that remembers
	AsLeftOut  = "left out"
)

// Choice is what was decided from the data for a job that names no features. It stands in the job's record, so that a
// job means the same however its stream goes on.
type Choice struct {
	Rows    int         `json:"rows"` // that were looked at
	Columns []ColumnUse `json:"columns"`
	// Label says which task was taken, and why, in a sentence.
	Label string `json:"label"`
	// Notes are what somebody should know or look into, a sentence each.
	Notes []string `json:"notes,omitempty"`
}

// ColumnUse is what one column was taken for.
type ColumnUse struct {
	Name string `json:"name"`
	As   string `json:"as"`
	Why  string `json:"why"`
	// Tells is the share of the label that the column alone tells, where that is more than an honest column does: it may be known
	// only once the label is.
	Tells float64 `json:"tells,omitempty"`
}
