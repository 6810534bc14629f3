package tidemill

// Values of ColumnUse.As: the ways in which a job without a feature list can use a column.
const (
	AsNumber   = "number"
	AsBoth     = "number and category" // an integer may be a quantity or an identifier, so the model gets both
	AsCategory = "category"
	AsWords    = "words"
	AsNamed    = "category and words" // text with repeating values: the model gets the whole text and its words
	AsVector   = "vector"             // a list of floats with the same length in every row
	AsTime     = "time"               // a time, used as hour, weekday, week and month
	AsDate     = "date"               // a time other than the event time, such as a birth date; used like AsTime, plus a number of years
	AsLabel    = "label"
	AsWeight   = "weight"
	AsKey      = "key"            // a column of AnomalySpec.By or RecommendSpec.By
	AsItem     = "item"           // the column of RecommendSpec
	AsEarlier  = "earlier labels" // a windowed aggregate of earlier rows' labels, added by the job
	AsCount    = "count"          // a windowed aggregate, not a column of the topic
	AsLeftOut  = "left out"
)

// Choice records what was inferred from the data for a job without a feature list. It is stored in the job's record, so
// that later rows of the stream cannot change the job's meaning.
type Choice struct {
	Rows    int         `json:"rows"` // number of rows that were sampled
	Columns []ColumnUse `json:"columns"`
	// Label is a sentence that explains which prediction task was chosen, and why.
	Label string `json:"label"`
	// Notes are remarks and warnings for the user, one sentence each.
	Notes []string `json:"notes,omitempty"`
}

// ColumnUse describes how a job uses one column, and why.
type ColumnUse struct {
	Name string `json:"name"`
	As   string `json:"as"`
	Why  string `json:"why"`
	// Tells is the share of the label's variation that this column alone explains. It is set only if the share is high
	// enough to suggest label leakage, which means that the column may not be known until the label is.
	Tells float64 `json:"tells,omitempty"`
}
