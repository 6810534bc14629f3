package gate

import "github.com/tidemill/tidemill"

// Outcome is one decision of a Rule. A Rule has no clock, so the caller fills in At, and the champion record's Seq,
// when it stores them.
type Outcome struct {
	Decision tidemill.Decision
	// Champion is the record to append if the decision changes the serving version, and otherwise nil.
	Champion *tidemill.Champion
	// Over is set for a withdrawal. It lists, by partition, the rows on which the champion fell behind the baseline.
	// The caller fills in the record's Constant. It then searches for an earlier champion that beats the baseline on
	// these rows, and passes that in a Fallback event.
	Over []tidemill.Range
	// State is the state of a Line after the decision. It is stored with the decision, so that the next judge can
	// resume from it.
	State *LineState
	// Routine is true if the version merely replaces the previous version of a job that is already serving.
	Routine bool
}

// Event is an input of a Rule.
type Event interface{ event() }

// Offer submits a version as a candidate. Its files are complete and have been checked.
type Offer struct {
	Version int64
	Cut     tidemill.Cut
	Mechanics
	// Places is the number of test slots from now on, at most MaxUnderTest. 0 keeps the current number.
	Places int

	// Ready is the end of the topic at the time the version became ready to serve. Last is true if the version was
	// trained on the whole initial backlog. Only a Line reads these fields.
	Ready tidemill.Cut
	Last  bool
	// Elsewhere is true if the version was not made by the model's own job. It then becomes a challenger of the
	// champion (challenger.go).
	Elsewhere bool
	// Pretrained is true if the version is the job's first, and was trained before the job began (trained_start.go).
	Pretrained bool
	// Corrected names a joined column that the anchor reads and the version's job has corrected, or is "" (corrected_anchor.go).
	Corrected string
	// Rival is set, along with Elsewhere, if the version is a copy of a rival job's newest version. It is that job's
	// name (rival.go).
	Rival string
	// Worse holds the version's excess loss over its predecessor on each of the newest rows, in nats. Loss and Before
	// are the mean losses of the version and its predecessor on these rows.
	Worse        []float64
	Loss, Before float64
	// Baseline is the baseline's mean loss on the same rows.
	Baseline float64
	// Examples is the number of rows that the version was trained on. Time is the event time of the newest of them, as
	// VersionTime returns it. Only a Line with a label delay reads these fields, and Time only if the delay is a
	// duration.
	Examples int64
	Time     int64
	// Present is the event time that the live topic has reached. A Line stores it with its state, so that old events
	// are also recognized after a restart.
	Present Present
}

// Rows reports the losses on scored rows of one partition.
type Rows struct {
	Partition int
	// Range is the range of offsets covered. The event includes all rows in it except bad rows.
	Range tidemill.Range
	// Offsets holds the rows' offsets in increasing order. If it is nil, the offsets are consecutive from Range.First.
	Offsets []int64
	// Prior holds the constant baseline's loss on each row. It is required for rows that are new to the Book. A known
	// row keeps its first value.
	Prior []float32
	// Weights holds the row weights; nil means 1 for all rows. A row with weight 0 is ignored.
	Weights []float32
	// Labels holds the labels of a regression, and is otherwise nil. The test needs 20 rows with a minority label, so
	// that a few such rows cannot decide. In a regression, the majority label is the value of more than half of the
	// rows so far. In a classification, it is the class that the baseline predicts.
	Labels []float32
	// Losses maps a version to its loss per row. Versions that are not under test, and rows
	// already scored, are ignored.
	Losses map[int64][]float32
}

// ByHand makes a version the champion on an operator's order. It skips the statistical tests, but never the mechanical
// checks.
type ByHand struct {
	Version   int64
	Cut       tidemill.Cut
	Kind      string // KindPromote or KindRollback
	By, Why   string
	Mechanics Mechanics
	// Unseen holds the version's losses on the newest rows that it was not trained on. They begin its served loss, and decide nothing.
	Unseen []Delayed
}

// Fallback makes a former champion serve again, because the current one can no longer be read or has fallen behind the
// constant baseline. Like ByHand, it skips the statistical tests but never the mechanical checks.
type Fallback struct {
	Version   int64
	Cut       tidemill.Cut
	Why       string
	Mechanics Mechanics
}

// Answered reports the losses on rows of one partition, from which a Line decides. A live row is scored by the version
// that was newest when the row arrived. A row from before the first version is scored by the newest version that was
// not trained on it.
type Answered struct {
	Partition int
	Range     tidemill.Range
	By        int64 // the job's version that scored the rows, whether or not it was serving
	Live      bool  // the rows arrived after the first version was ready to serve
	// Updated is true if the rows were scored with live updates. Newest then holds the losses of the scoring version
	// with the updates that it had received before each row.
	Updated bool
	// Prior, Newest and Kept hold each row's loss for the baseline, the scoring version (By) and the anchor,
	// respectively. Kept is nil if there is no anchor, or if the anchor was trained on the rows.
	Prior, Newest, Kept []float32
	// Typical holds the loss that the baseline usually has on each row, or is nil if that is the same for all rows. Losses count as
	// evidence in proportion to it, so that small series count as much as large ones.
	Typical []float32
	// Incomparable is true if the anchor has no losses because it predicts another label or cannot read these rows.
	Incomparable bool
	// Challengers holds the losses of each competing version, such as an import, that was not trained on the rows.
	Challengers map[int64][]float32
	// Rivals maps each rival's name to the losses of its newest version that was not trained on the rows.
	Rivals map[string][]float32
	// Contest is set if the job has a label delay, or a contender has a column that only training has. The losses of Challengers and
	// Rivals are then of the same kind.
	Contest *Contest
	// Slices holds the rows' values for each column of gate.slices. A missing value is "".
	Slices           [][]string
	OfNewest, OfKept Answers // for the figures

	Labels  []float32
	Weights []float32 // row weights; nil means 1 for all rows
	Times   []int64   // event times in Unix milliseconds, or NoTime; optional, and only reported
	// Unscored is set if the losses are those of a sample. It holds the labels of the other rows, for the rule that needs
	// consecutive labels. Entry i has those before scored row i, and the last entry has those after the last.
	Unscored [][]float32
	// Gap is true if some rows before these, or some in Range, were neither scored nor listed in Unscored.
	Gap bool
	// Before holds the losses of the version that Line.BeforeRun names, if it names one.
	Before []float32
}

// Rivals is an event that replaces the list of jobs that compete with the model's own job.
type Rivals struct{ Names []string }

// Release ends an operator's manual choice: the Line's newest version serves, and the gate decides again.
type Release struct{ By, Why string }

// End reports that no more rows will arrive. Candidates that are still under test are held.
type End struct{}

func (Offer) event()    {}
func (Rows) event()     {}
func (ByHand) event()   {}
func (Fallback) event() {}
func (End) event()      {}
func (Answered) event() {}
func (Release) event()  {}
func (Rivals) event()   {}

// byGate is the author (the field By) recorded for automatic decisions.
const byGate = "gate"

// Kinds of champion record.
const (
	KindGate     = "gate"
	KindPromote  = "promote"
	KindRollback = "rollback"
	KindWithdraw = "withdraw" // the constant baseline serves instead of the version
	KindTakeover = "takeover" // an import or a rival job's version has proved better than the champion
)
