// Package edition lists the capabilities of each edition of the learning rules (tidemill.Spec.Rules). Code tests for a
// capability by name:
//
//	if edition.LabelDelay.In(s.Rules) {
//
// No other package compares edition numbers; internal/dev/lint checks that.
//
// A released edition never changes. To change how jobs learn or what they store, add a capability to the table, with the
// number of the edition that is not released yet, tidemill.RulesNow. TestReleasedEditionsKeepTheirBits in cmd/tidemill
// compares the earlier editions with the results of their releases.
package edition

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// Capability is a behaviour that one edition introduced and all later editions have. Its value is that edition's number.
type Capability int

// Capabilities of jobs and pipes.
const (
	BaselineStart   Capability = 1 // scores start at the constant baseline, and numbers and regression labels are standardized
	EmptyIsMissing  Capability = 1 // an empty text is a missing value
	TunedDefaults   Capability = 1 // the default optimizers, weight averaging and initial scales depend on the architecture
	SmallFirstBatch Capability = 1 // train.first_batch and train.reduction have defaults

	Trees           Capability = 2 // architecture auto grows trees
	ComposedAccents Capability = 2 // precomposed and combining accents give the same id
	FractionalSums  Capability = 2 // windowed sums are never rounded
	StableFeatures  Capability = 2 // inferred features mean the same in every edition that has this capability

	TimeOrder        Capability = 3 // partitions are merged into one log; train.order, train.lanes and train.round
	SummedRounds     Capability = 3 // a round is one optimizer step on the summed gradient
	AlignedBatches   Capability = 3 // the batch after a short one fills the rest of its place in the schedule
	LabelDelay       Capability = 3 // label.delay, also as a label join or a rival's model implies it
	LabelWindows     Capability = 3 // windows and histories may read the label
	OrderedLag       Capability = 3 // lag and since go by event time, not by position in the log
	Renewal          Capability = 3 // a rise of the loss makes architecture auto adapt as fast as a young job
	GrowingClasses   Capability = 3 // classes can be added, by label.max_classes or by a warm start
	VectorFeatures   Capability = 3 // feature inference uses columns that hold vectors
	TextLengths      Capability = 3 // feature inference adds the length of a text
	AssumedLabelType Capability = 3 // a label without values gets its type from its column's type
	ColumnTrials     Capability = 3 // feature inference tries the trend and earlier labels
	EventTimeKeys    Capability = 3 // the job keys about event time, such as stream.from_event_time
	EventTopic       Capability = 3 // submit sets stream.events to the input topic of the job's label join
	RobustWatermark  Capability = 3 // an isolated event time far ahead does not advance the watermark
	ExpectedLag      Capability = 3 // waits for labels and late rows do not count as staleness
	HeldHistory      Capability = 3 // the gate excludes old events from its evidence
	FailsWithoutRows Capability = 3 // a job that ends without a usable row fails
	ThinVersions     Capability = 3 // versions of a large model store only changed rows, and are retained by their size
	PacedSnapshots   Capability = 3 // a large job that has trained few rows skips periodic snapshots
	GPUChoice        Capability = 3 // device: auto keeps a small model on CPUs
	KafkaColumns     Capability = 3 // Kafka records get nested columns, deletes are skipped, and an unusable sample is refused
	ModelFileRules   Capability = 3 // model files of other libraries are read by the current rules; see foreign.Model.AsReadByOldReleases

	EmptyIsNull     Capability = 4 // an empty text is also null in expressions, windows, ids and the keys of label joins
	HiddenTies      Capability = 4 // a window over the label omits the rows with the current row's key and time
	LabelSources    Capability = 4 // a window over a column that the label is computed from is a window over the label
	UpdatedRows     Capability = 4 // updates.id: windows count a row once, at its first record
	FollowedPipes   Capability = 4 // submit refuses windows that replicas cannot compute from the input of the job's pipes
	LocalTimes      Capability = 4 // time.zone also applies to Kafka records and to the times of a label join
	QuotedNumbers   Capability = 4 // a field of JSON records in Kafka whose texts are all numbers is a number, as in a file
	SharedPages     Capability = 4 // a job with windows, histories or dedup may have several lanes
	SteppedRounds   Capability = 4 // rounds of several lanes grow by one lane at a time
	RecordSchemas   Capability = 4 // Kafka records: types, field numbers, defaults, keys and headers, and unused columns that cost no row
	CheckedStamps   Capability = 4 // a Kafka timestamp that is later than those after it does not hold up its partition
	EarlierRepeats  Capability = 4 // a repeat is also found if its time is before that of its original
	Series          Capability = 4 // the key series, and the search for series at submit
	SeasonalWindows Capability = 4 // a window may have a period, and computed keys
	Quantiles       Capability = 4 // a regression by architecture auto learns the distribution of its errors
	Anomalies       Capability = 4 // the key anomalies, and QUALIFY in pipes

	SeriesScales   Capability = 5 // each series has its own scale and baseline, a paused one keeps its level, and a repeated step corrects it
	GroupIntervals Capability = 5 // the quantiles of a regression follow the noise of a row's groups
	ExactDelay     Capability = 5 // a window over the label includes a label that is exactly one delay old
	LooseSteps     Capability = 5 // the times of a series need only be near its steps, such as last working days
	ZeroSteps      Capability = 5 // series.missing
	Incidents      Capability = 5 // anomalies: each row sees all earlier rows, bursts and ranges per key are scored, and messages become templates
	LogFunctions   Capability = 5 // REGEXP_EXTRACT, REGEXP_MATCHES and LOG_TEMPLATE in expressions
	Recommend      Capability = 5 // the key recommend
	TableJoins     Capability = 5 // joins with tables and other streams, tombstones as deletes, and NOT EXISTS and open intervals in labels
	SmallBlocks    Capability = 5 // dense tensors are stored in smaller blocks, which spread over more parameter servers

	MetadataEncodings Capability = 5 // submit decides once whether a Kafka key or header is text, a binary number or other bytes
	MatchingSamples   Capability = 5 // samples for inference are enlarged until enough of their rows satisfy where
	PromptExpiry      Capability = 5 // the pages of windows are removed soon after the event time has passed them
	SizedHistory      Capability = 5 // recent versions, and by default recent snapshots, are retained by their size

	SecondAverages Capability = 5 // architecture auto has a second label average for each category, which is shrunk more
	NearbyWeeks    Capability = 5 // in architecture auto, a week or month with few rows resembles its neighbours

	LargeRounds  Capability = 5 // large rounds lower the default optimizer's rate, and a warm start at most doubles the size of rounds
	BoostedRates Capability = 5 // adagrad's boost; linear models use it by default, with a rate that falls with the number of features
	ProductRates Capability = 5 // the default rates of fm, deepfm and dcn, which multiply features, fall with the number of features

	GraphDefaults  Capability = 6 // a graph has the default optimizers of built-in models, and its file supplies features, shared ids and labels
	GraphBatches   Capability = 6 // train.min_batch
	GraphPositions Capability = 6 // a list that a graph reads keeps its repeats, and its nulls and padding are empty positions
	GraphOutputs   Capability = 6 // a graph may have several outputs and labels
	TrainedGraphs  Capability = 6 // a job starts from a graph's trained embeddings, and a table may be frozen

	UsualPeaks Capability = 6 // anomalies: one rule for bursts, a rule for metrics, and alerts only when an incident opens or doubles

	TableKinds Capability = 6 // joined rows that end, aggregates without a time or a key, the time since a row, and the key joins

	BatchSums  Capability = 6 // workers also sum the metrics of regressions and of weighted rows, which changes their rounding
	WideRounds Capability = 6 // rounds use all lanes before their batches exceed 512 rows, and many lanes have a larger default batch

	DatedDeletes Capability = 6 // the copy of a table in Kafka gives each delete its key and its own time, and WHERE deletes the rows that leave it
	EvenTiles    Capability = 6 // a window of any whole number of seconds has a default tile
	PipeTimes    Capability = 6 // a pipe gives a row without a time the same time as a replica does

	NearSteps   Capability = 6 // a forecast uses the newest labels of its series, and a quantile is 0 where 0 is that likely
	SummedLines Capability = 6 // series.sum; tables are joined again after the rows of 0 have been added
	NextVisits  Capability = 6 // a recommender scores an event without the other events of its time, and says if a history is cut

	CompactOutput Capability = 7 // a pipe stores its small appends in compact stream messages
	ScoredExpiry  Capability = 7 // the windows of a model that a pipe scores with expire as promptly as in a replica

	LastingPairs   Capability = 7 // with a label delay, architecture auto makes no pairs with a column that has changed at most once
	LaggedAverages Capability = 7 // a classifier of architecture auto trains on label averages that are at least one label delay old
	LateLabelTrial Capability = 7 // feature inference tries windows per key in a trial that is scored one label delay later
	IntegerIDs     Capability = 7 // a statement reads an integer column that is a key or an id as a category

	CompiledGraphs Capability = 7 // a graph file supplies its optimizer and its loss, and says how its lists and texts are cut
	BestConstants  Capability = 7 // the constant baseline minimizes the job's loss, also where the mean does not
	GraphBudgets   Capability = 7 // a large graph has fewer versions, and the judge scores a share of its rows

	RepeatedValues  Capability = 7 // anomalies: a value that is unusual for a key stays so when the key's next rows repeat it
	ShortBursts     Capability = 7 // anomalies: bursts of a few seconds are found among busy keys
	SharedIncidents Capability = 7 // anomalies: the rows of many keys that have one surging value form one incident
	Tracebacks      Capability = 7 // LOG_TEMPLATE keeps the line that names a long traceback's exception

	LaterTimes     Capability = 7 // an inferred join of a single row leaves out the columns that are filled in at a later time
	CorrectedJoins Capability = 7 // a job that corrects a join ends the serving of the versions that read the earlier join
	LocalDates     Capability = 7 // a join reads a column of dates in time.zone, as it reads dates in a text file
	StrayDates     Capability = 7 // a date far from all others gets no rows of 0 before or after it
	LinesByValues  Capability = 7 // series.sum is suggested by the label's values, not only by its name
)

// Capabilities of members. A member's edition (wire.Lease.Knows) also identifies its release. These features do not
// depend on the job's edition, but the members need a release that has them.
const (
	InferredKeys Capability = 2 // label.offset, multi_hot.words, and the parts week and month

	RankingKeys  Capability = 3 // columns[].recent, and a feature's ids, length and multi_hot.attend
	KafkaKeys    Capability = 3 // Protobuf records, stream.kafka.updates and deletes, and further column types
	ImportFacts  Capability = 3 // tidemill.ImportSpec
	RecordedSums Capability = 3 // workers round windowed sums for the jobs that jobrecord.UsesWholeWindowSums selects
	PipeEditions Capability = 3 // pipe records that name an edition (format 2)

	ReportedLoads     Capability = 4 // a replica reports the versions that it cannot load
	ArchivedSnapshots Capability = 5 // held snapshots that have left their job's chain are read
	KafkaLabels       Capability = 7 // pipe records whose label topic is in Kafka (format 7)
	EngineGPUServers  Capability = 7 // a parameter server without a GPU holds a job whose gradients TensorFlow computes on GPUs
	WindowExpressions Capability = 7 // expressions and model files read windowed aggregates
)

// In reports whether an edition has the capability.
func (c Capability) In(rules int) bool { return rules >= int(c) }

// Since returns the first edition that has the capability, for messages.
func (c Capability) Since() int { return int(c) }

// RulesKeyAdvice returns the advice for a job key that needs the capability.
func (c Capability) RulesKeyAdvice() string {
	return fmt.Sprintf("write rules: %d, or leave it out", c.Since())
}

// IsRulesKeyAdvice reports whether a remedy is the result of RulesKeyAdvice.
func IsRulesKeyAdvice(remedy string) bool {
	for c := range Capability(tidemill.RulesNow + 1) {
		if remedy == c.RulesKeyAdvice() {
			return true
		}
	}
	return false
}

// IsKnown reports whether this program knows an edition.
func IsKnown(rules int) bool { return rules >= tidemill.RulesBare && rules <= tidemill.RulesNow }

// IsSpecified reports whether a field in which 0 means "not given" names an edition.
func IsSpecified(rules int) bool { return rules > 0 }

// ProgramCanRun reports whether a program whose newest edition is newest can run a job of the edition rules.
func ProgramCanRun(newest, rules int) bool { return newest >= rules }

// Same reports whether two jobs have the same edition.
func Same(a, b int) bool { return a == b }
