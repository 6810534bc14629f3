package gate

import "github.com/tidemill/tidemill"

// Outcome is one decision. The Book has no clock: At, and a champion record's Seq, are filled
// in by whoever stores them.
type Outcome struct {
	Decision tidemill.Decision
	// Champion is the record to append when the decision changes what serves; else nil.
	Champion *tidemill.Champion
	// Over, of a Champion of kind withdraw: the rows on which it fell behind a constant, by partition. Whoever stores the
	// record fills in the constant, and looks for an earlier champion that leads it on these rows, for a Fallback.
	Over []tidemill.Range
	// State, of a Line, is what whoever judges next goes on from; it is stored with the decision.
	State *LineState
	// Routine: a version has joined a line that goes on serving.
	Routine bool
}

// Event is something that happened.
type Event interface{ event() }

// Offer puts a version forward: its files are complete and were checked.
type Offer struct {
	Version int64
	Cut     tidemill.Cut
	Mechanics
	// Places is how many candidates there may be under test from now on, at most MaxUnderTest; 0: as many as before.
	Places int

	// Of a Line alone: Ready is where the topic ended when the version could serve. Last: it knows all rows that were there
	// before the job.
	Ready tidemill.Cut
	Last  bool
	// Elsewhere: it comes from outside the job that trains the model, and is compared with what serves (challenger.go).
	Elsewhere bool
	// Rival, with Elsewhere, names the rival of whose newest version this one is a copy (rival.go).
	Rival string
	// Worse is by how much its loss is above that of the newest version before it, in nats, on each of the newest rows; Loss and
	// Before are the means of the two.
	Worse        []float64
	Loss, Before float64
	// Baseline is the baseline's mean loss on the same rows.
	Baseline float64
	// Examples is the number of rows that it was trained on. Time is the event time of the newest of them, as VersionTime returns it.
	// Only a Line with a label delay reads them, and Time only if the delay is a duration.
	Examples int64
	Time     int64
	// Present is stored with the state of a Line, so that history is also recognized after a restart.
	Present Present
}

// Rows says that rows of one partition were scored.
type Rows struct {
	Partition int
	// Range says which rows these are: all that the stream has in it, put-aside ones apart.
	Range tidemill.Range
	// Offsets are the rows' offsets, increasing; nil: Range.First, Range.First+1, ….
	Offsets []int64
	// Prior is the constant prediction's loss per row. Needed for rows that are new to the
	// Book; where a row is known its first value stays.
	Prior []float32
	// Weights of the rows; nil: all weigh 1. One without a weight counts for nothing.
	Weights []float32
	// Labels of the rows where they are numbers to predict; else nil. With 20 rows whose label is not the usual one, no
	// few of them decide: the one that more than half had so far, or the class that the constant is right about.
	Labels []float32
	// Losses maps a version to its loss per row. Versions that are not under test, and rows
	// already scored, are ignored.
	Losses map[int64][]float32
}

// ByHand makes a version serve because somebody says so. It skips the evidence, never the
// mechanical checks.
type ByHand struct {
	Version   int64
	Cut       tidemill.Cut
	Kind      string // promote or rollback
	By, Why   string
	Mechanics Mechanics
}

// Fallback makes a former champion serve again because what served since cannot be read any
// more, or has fallen behind a constant prediction. Like ByHand it skips the evidence, never the mechanical checks.
type Fallback struct {
	Version   int64
	Cut       tidemill.Cut
	Why       string
	Mechanics Mechanics
}

// Answered says how well rows of one partition were answered, or would have been: what a Line is judged by. A row is answered by the
// version that was newest when it was asked; one that was there before any version could serve, by the newest that had not
// learned it.
type Answered struct {
	Partition int
	Range     tidemill.Range
	By        int64 // the version that answers them, whoever served
	Live      bool  // they came when a version could serve
	// Updated is true if live updates flow, so that Newest has the losses of By with the last update before each row.
	Updated bool
	// Losses by row: of the constant, of By, and of the kept version; nil: there is none, or it has learned the rows.
	Prior, Newest, Kept []float32
	// Incomparable: the kept version has no losses because it predicts another label or cannot read these rows.
	Incomparable bool
	// Challengers has the losses of versions from outside the line, as far as they have not learned the rows.
	Challengers map[int64][]float32
	// Rivals has the losses of each rival's newest version that has not learned the rows, by the rival's name.
	Rivals  map[string][]float32
	Labels  []float32
	Weights []float32 // nil: all weigh 1
}

// Rivals names the jobs that compete with a Line from now on.
type Rivals struct{ Names []string }

// Release has the newest version of a Line serve, and the gate decide again, after somebody had chosen another one.
type Release struct{ By, Why string }

// End says that no row will come any more: candidates still under test stay held.
type End struct{}

func (Offer) event()    {}
func (Rows) event()     {}
func (ByHand) event()   {}
func (Fallback) event() {}
func (End) event()      {}
func (Answered) event() {}
func (Release) event()  {}
func (Rivals) event()   {}

// byGate is who decided where no person did.
const byGate = "gate"

// Kinds of champion record.
const (
	KindGate     = "gate"
	KindPromote  = "promote"
	KindRollback = "rollback"
	KindWithdraw = "withdraw" // a constant answers in the place of the version
	KindTakeover = "takeover" // by a version from outside the line that proved better
)
