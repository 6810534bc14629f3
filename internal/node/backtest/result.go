package backtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// Result is the outcome of a backtest.
type Result struct {
	Source     string `json:"source"`
	TimeColumn string `json:"time_column,omitempty"` // event-time column; "" if the rows were replayed in the order in which they were written
	Label      string `json:"label"`
	Metric     string `json:"metric"` // LogLoss, SquaredError, or the name of the first contender's own loss
	Delay      string `json:"delay"`
	Period     string `json:"period"`
	// Backlog is the number of rows whose labels were known when scoring began.
	Backlog int64                 `json:"backlog"`
	All     MeanLosses            `json:"all"`
	Periods []MeanLosses          `json:"periods"`
	Replays []ContenderRunSummary `json:"replays"` // details of the replay, one per contender
	Notes   []string              `json:"notes,omitempty"`
	// Counts holds the rows that the label join has left out for all contenders, and the labels without effect.
	rowset.Counts
	// BySeries is set if the last known label is that of the row's own series.
	BySeries bool `json:"by_series,omitempty"`
	// BaselineName is set if the jobs' objective has no constant. Its baseline then takes the place of the constant and the last label.
	BaselineName string `json:"baseline_name,omitempty"`
	// Tracks holds the newest forecasts of the first contender that has series, for Page.
	Tracks []evalmetrics.SeriesForecasts `json:"-"`
}

// Values of Result.Metric.
const (
	LogLoss      = "log_loss"
	SquaredError = "squared_error"
)

// A RowNumberAndTime identifies a row of the history.
type RowNumberAndTime struct {
	Row  int64     `json:"row"` // position in time order, counted from 0
	Time time.Time `json:"time,omitzero"`
}

// A MeanLosses holds the weighted mean losses on a range of rows.
type MeanLosses struct {
	First     RowNumberAndTime `json:"first"`
	Last      RowNumberAndTime `json:"last"`
	Rows      int64            `json:"rows"`
	Constant  float64          `json:"constant"`
	LastLabel float64          `json:"last_label"`
	// SeasonalNaive is the loss of the series' newest known label from a whole number of seasons earlier. It is nil
	// unless a contender has series with a period.
	SeasonalNaive *float64 `json:"seasonal_naive,omitempty"`
	// Baseline is the loss of the baseline that a task supplies, such as the simple forecast of each series. It is nil unless a
	// contender has one.
	Baseline   *float64 `json:"baseline,omitempty"`
	Contenders []Loss   `json:"contenders"`

	onlyOwnBaseline bool // true if Constant and LastLabel repeat Baseline; see Result.BaselineName
}

// MarshalJSON implements json.Marshaler. It leaves out the last label for a task that has none.
func (m MeanLosses) MarshalJSON() ([]byte, error) {
	type fields MeanLosses
	if !m.onlyOwnBaseline {
		return json.Marshal(fields(m))
	}
	return json.Marshal(struct {
		fields
		LastLabel *float64 `json:"last_label,omitempty"`
	}{fields: fields(m)})
}

// A Loss is one contender's part of a Score.
type Loss struct {
	Name string `json:"name"`
	// Loss is the loss of the answers that clients would have got. Ungated is the loss of the newest model state,
	// regardless of the gate's decisions.
	Loss    float64 `json:"loss"`
	Ungated float64 `json:"ungated"`
	// ConstantShare is the fraction of rows that the constant baseline answered. EarlierShare is the fraction that an
	// earlier version answered.
	ConstantShare float64 `json:"constant_share"`
	EarlierShare  float64 `json:"earlier_share"`
	// Differences compares Loss with the constant baseline, with the last-label baseline, and with each earlier
	// contender, and with seasonal naive if there is one, in this order.
	Differences []LossDifference `json:"differences"`
	// AlertMetrics measures the same answers. It is nil unless the label is binary.
	*AlertMetrics
	// Quantiles measures the intervals that clients would have got. It is nil if the contender has none.
	Quantiles *evalmetrics.QuantileMetrics `json:"quantiles,omitempty"`
	// Series measures the same answers on each series. Only Result.All has it, and only if a contender has series.
	Series *tidemill.SeriesErrors `json:"series,omitempty"`
	// Metrics measures a sample of the same answers, if the task has metrics of its own. Only Result.All has it.
	Metrics *tidemill.TaskMetrics `json:"metrics,omitempty"`
	// Distances measures a sample of the rows as if they had been asked for later. Only Result.All has it, and only for a forecast
	// that uses newer labels than those of its horizon.
	Distances []DistanceLoss `json:"distances,omitempty"`
}

// A LossDifference is a contender's loss minus that of another predictor on the same rows. Below 0 the contender is better.
type LossDifference struct {
	Against string  `json:"against"`
	Mean    float64 `json:"mean"`
	// Interval is the lower and the upper end of a 95 % confidence interval that allows for correlated rows; nil below 256 rows.
	Interval []float64 `json:"interval"`
}

// Values of LossDifference.Against for the baselines.
const (
	AgainstConstant      = "constant"
	AgainstLastLabel     = "last known label"
	AgainstSeasonalNaive = "seasonal naive"
)

// Verdict returns "better" or "worse" if the interval excludes 0, and otherwise "unclear".
func (d *LossDifference) Verdict() string {
	switch {
	case d.Interval != nil && d.Interval[1] < 0:
		return "better"
	case d.Interval != nil && d.Interval[0] > 0:
		return "worse"
	}
	return "unclear"
}

// A ContenderRunSummary describes how one contender was replayed.
type ContenderRunSummary struct {
	Name string `json:"name"`
	// Step is the mean number of labels from one update to the next; 0 if there was no update.
	Step float64 `json:"step"`
	// Skipped counts the rows in the scored range that the contender could not use, by cause.
	Skipped map[string]int64 `json:"skipped,omitempty"`
	// Takeovers lists the first 200 changes of the champion. TakeoverCount is the total number of changes.
	Takeovers     []ChampionChange `json:"takeovers,omitempty"`
	TakeoverCount int64            `json:"takeover_count"`
}

// A ChampionChange is a decision of the gate that changes which predictor serves.
type ChampionChange struct {
	RowNumberAndTime
	Serves string `json:"serves"`
	Why    string `json:"why"`
}

// Values of ChampionChange.Serves: the predictor that serves after a decision of the gate.
const (
	ServesConstant = "constant"
	ServesEarlier  = "earlier version"
	ServesNewest   = "newest version"
)

func (r *backtestRun) rowNumberAndTime(rank, ms int64) RowNumberAndTime {
	if r.history.timeColumn() == "" {
		return RowNumberAndTime{Row: rank}
	}
	return RowNumberAndTime{rank, unixMilliToUTC(min(max(ms, firstTime), lastTime))}
}

// formatDelay returns d as text, with 6h for 6h0m0s.
func formatDelay(d tidemill.Delay) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

// firstTime and lastTime bound the times that JSON can express: the years 1 to 9999.
const firstTime, lastTime = -62135596799000, 253402300799000

func (r *backtestRun) result(players []*contenderRun, board *scoreboard) (*Result, error) {
	board.closePeriod()
	out := &Result{
		Source: filepath.Base(r.cfg.Rows.Name), TimeColumn: r.history.timeColumn(), Label: players[0].objective.Outcome.Column, Metric: LogLoss,
		Delay: formatDelay(r.delay), Period: formatDelay(board.period), Backlog: r.backlog, Periods: board.periods, BaselineName: board.baselineName,
		Counts: r.report.Counts,
	}
	if other := engine.OtherLossName(players[0].spec); other != "" {
		out.Metric = other
	} else if players[0].objective.Loss == task.SquaredError {
		out.Metric = SquaredError
	}
	for _, p := range players {
		one := ContenderRunSummary{Name: p.name, Skipped: p.report.LeftOut, Takeovers: p.takeovers, TakeoverCount: p.changes}
		if p.pace.updates > 0 {
			one.Step = float64(p.pace.labels) / float64(p.pace.updates)
		}
		out.Replays = append(out.Replays, one)
		for _, note := range append(p.notes, p.caveats()...) {
			r.report.AddNote("%s: %s", p.name, note)
		}
	}
	if !(board.all.weight > 0) {
		return nil, &tidemill.InputError{
			What:   strings.Join(append([]string{"no row between --from and --until can be scored"}, r.report.Lines()...), "; "),
			Remedy: "check the label, the weight and the condition of each job",
		}
	}
	if r.delay.IsZero() && r.cfg.Delay == nil && out.BaselineName == "" {
		r.report.AddNote("no delay is given, so each label is known before the next row is predicted; if labels arrive later, set --delay")
	}
	if r.backlog == 0 {
		r.report.AddNote("no label is known at --from, so the first rows are answered by the %s", cmp.Or(out.BaselineName, "constant baseline"))
	}
	if b := board.baselines.series; b != nil {
		out.BySeries, out.Tracks = true, b.Tracks()
	}
	out.All, out.Notes = board.meanLosses(board.all), r.report.Lines()
	for k := range out.All.Contenders {
		out.All.Contenders[k].Series = board.series[k].Result()
		out.All.Contenders[k].Distances = distanceLosses(board.distances[k])
		if sums := board.metrics[k]; sums != nil {
			out.All.Contenders[k].Metrics = sums.Result()
		}
	}
	return out, nil
}

// caveats returns the facts that a reader needs to interpret a contender's loss.
func (p *contenderRun) caveats() (notes []string) {
	if p.windows.Plan != nil {
		p.report.NoteWindowLimits(p.windows.Pages.Counts)
	}
	notes = p.report.Lines()
	if task.SimpleForecasts.In(p.spec) {
		s := &p.spec.Series
		notes = append(notes, fmt.Sprintf("it forecasts with series: {by: [%s], step: %s}", strings.Join(s.By, ", "), s.Step))
	}
	if p.learner == nil {
		return append(notes, "the result holds only if the file was not trained on the scored rows")
	}
	s, delay := p.spec, p.r.delay
	if !p.usesJobLabelDelay() {
		notes = append(notes, fmt.Sprintf("the job has a label.delay of %s, and is replayed with a delay of %s", s.Label.Delay, delay))
	}
	if p.windows.Plan.HasNonLabelAggregates() && !delay.IsZero() && !delay.Forever && !p.follows {
		notes = append(notes, "its windowed aggregates count each row at once, before its label arrives; in a cluster this needs stream.follow or a label join")
	}
	if c := &p.pace; p.updates && !c.fixed && !c.exact && c.labels > 2*c.updates*max(1, c.least) {
		notes = append(notes, fmt.Sprintf("to save time it was updated after every %d labels on average; --step 1 updates it after each, as a node does on a slow stream", c.labels/c.updates))
	}
	if !p.updates {
		notes = append(notes, "gate.prove: "+s.Gate.Prove+" is replayed with the default gate and without live updates; in a cluster each version first waits for its test")
	}
	return notes
}
