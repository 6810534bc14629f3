package bench

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/attacklog"
)

// The rankings of a LabelledLogResult, besides CountPerKey.
const (
	ByTail       = "tail"       // Tidemill's output tail, by which it orders incidents
	ByPrediction = "prediction" // Tidemill's score
	ZScore       = "z-score"    // the largest distance of a number from its earlier mean, in standard deviations
)

// LabelledLogResult holds the results on one log or one set of metrics. Its unit is the case: one incident, or one group of
// ordinary rows. A case has the highest score of its rows, so one flood does not decide the result.
type LabelledLogResult struct {
	Set       string `json:"set"`
	Rows      int    `json:"rows"`
	Incidents int    `json:"incidents"`
	// AveragePrecision has an entry for each ranking that applies to the set. It is empty without incidents.
	AveragePrecision   map[string]float64 `json:"average_precision"`
	Found              int                `json:"found"`                 // incidents with an alert
	FalseCases         int                `json:"false_cases"`           // ordinary cases with an alert
	FalseAlertsPer1000 float64            `json:"false_alerts_per_1000"` // alerts in 1,000 ordinary rows
}

// labelledLog is an entry of sets.json.
type labelledLog struct {
	By      string   `json:"by"`
	Numbers []string `json:"nums"`
}

// HasLabelledLogs reports whether a folder has the list of sets that LabelledLogs reads.
func HasLabelledLogs(folder string) bool {
	_, err := os.Stat(filepath.Join(folder, "sets.json"))
	return folder != "" && err == nil
}

// LabelledLogs runs learn --anomalies and two simple peers on the sets in the folder cfg.Data, whose form docs/PERFORMANCE.md
// describes. Of cfg, it also uses Binary, Dir, Sets and Say.
func LabelledLogs(ctx context.Context, cfg QualityConfig) (results []LabelledLogResult, err error) {
	var sets map[string]labelledLog
	list := filepath.Join(cfg.Data, "sets.json")
	text, err := os.ReadFile(list)
	if err == nil {
		err = json.Unmarshal(text, &sets)
	}
	if err != nil {
		return nil, tidemill.Invalid("%s cannot be read: %v", `write {"NAME": {"by": "COLUMN", "nums": ["COLUMN"]}}`, list, err)
	}
	names := cfg.Sets
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(sets))
	}
	for _, name := range names {
		set, listed := sets[name]
		if !listed {
			return nil, tidemill.Invalid("%s has no set %q", "name one of its sets, or leave out --sets", list, name)
		}
		path := filepath.Join(cfg.Data, name+".csv.gz")
		table, err := readTextTable(path)
		if errors.Is(err, fs.ErrNotExist) && cfg.Say != nil {
			cfg.Say(path + " is missing, so its set is left out")
			continue
		}
		result := LabelledLogResult{Set: name, Rows: len(table.rows)}
		if err == nil {
			err = set.measure(ctx, cfg, table, &result)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		results = append(results, result)
	}
	return results, nil
}

// measure runs one job for each series of the table, and completes the result.
func (l labelledLog) measure(ctx context.Context, cfg QualityConfig, table textTable, result *LabelledLogResult) error {
	for _, name := range append([]string{"label", "case", l.By}, l.Numbers...) {
		if name != "" && !slices.Contains(table.header, name) {
			return tidemill.Invalid("there is no column %q", "a set needs label, case and the columns that sets.json names", name)
		}
	}
	series := map[string][][]string{}
	for i, name := range table.column("series") {
		series[name] = append(series[name], table.rows[i])
	}
	cases := caseSet{}
	for _, rows := range series {
		scored, err := l.learn(ctx, cfg, textTable{table.header, rows})
		if err != nil {
			return err
		}
		rankings, err := l.rankings(scored)
		if err == nil {
			err = cases.add(scored, rankings)
		}
		if err != nil {
			return err
		}
	}
	return cases.summarize(result)
}

// learn returns the table with the outputs of learn --anomalies, which is told to ignore the labels.
func (l labelledLog) learn(ctx context.Context, cfg QualityConfig, table textTable) (textTable, error) {
	dir, err := os.MkdirTemp(cfg.Dir, "log")
	if err != nil {
		return textTable{}, err
	}
	defer os.RemoveAll(dir)
	in, out := filepath.Join(dir, "rows.csv"), filepath.Join(dir, "scored.csv")
	var text bytes.Buffer
	if err := csv.NewWriter(&text).WriteAll(append([][]string{table.header}, table.rows...)); err != nil {
		return textTable{}, err
	}
	if err := os.WriteFile(in, text.Bytes(), 0o644); err != nil {
		return textTable{}, err
	}
	args := []string{"learn", in, "--anomalies", "--ignore", "label,case", "--output", out, "--exit", "--json", "--no-job-file", "--data-dir", filepath.Join(dir, "node")}
	if slices.Contains(table.header, "series") {
		args = append(args, "--ignore", "series")
	}
	if l.By != "" {
		args = append(args, "--by", l.By)
	}
	if err := runAndDecodeJSON(ctx, &struct{}{}, cfg.Binary, args...); err != nil {
		return textTable{}, err
	}
	return readTextTable(out)
}

// rankings returns the score of each row in each ranking that applies.
func (l labelledLog) rankings(scored textTable) (map[string][]float64, error) {
	all := map[string][]float64{ByPrediction: scored.numbers("prediction")}
	for _, tail := range scored.numbers("tail") {
		all[ByTail] = append(all[ByTail], -math.Log(tail+1e-300))
	}
	if len(l.Numbers) > 0 {
		all[ZScore] = make([]float64, len(scored.rows))
	}
	for _, name := range l.Numbers {
		raiseToZScores(all[ZScore], scored.numbers(name))
	}
	if l.By == "" || !slices.Contains(scored.header, "ts") {
		return all, nil
	}
	log, keys := attacklog.Log{Columns: []string{"key", "has key"}}, scored.column(l.By)
	for i, text := range scored.column("ts") {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return nil, tidemill.Invalid("row %d has the ts %q", "write times such as 2026-01-31T12:00:00Z", i+1, text)
		}
		log.Rows = append(log.Rows, attacklog.Row{Time: at, Values: []string{keys[i], strconv.FormatBool(keys[i] != "")}})
	}
	all[CountPerKey] = countPerKey(log, []string{"key", "has key=true"})
	return all, nil
}

// raiseToZScores raises each score to the distance of its value from the mean of the earlier values, in standard deviations.
func raiseToZScores(scores, values []float64) {
	const minValues = 30
	var n, mean, squares float64
	for i, x := range values {
		if math.IsNaN(x) {
			continue
		}
		difference := x - mean
		if n >= minValues {
			scores[i] = max(scores[i], math.Abs(difference)/(math.Sqrt(squares/(n-1))+1e-9))
		}
		n++
		mean += difference / n
		squares += difference * (x - mean)
	}
}

// caseSet holds the cases of a set by their names.
type caseSet map[string]*labelledCase

type labelledCase struct {
	label        float64
	rows, alerts int
	highest      map[string]float64 // the highest score in each ranking
}

// add adds the rows that have the label 0 or 1.
func (s caseSet) add(scored textTable, rankings map[string][]float64) error {
	names, alerts := scored.column("case"), scored.column("alert")
	for i, label := range scored.numbers("label") {
		if label == -1 {
			continue
		}
		if label != 0 && label != 1 {
			return tidemill.Invalid("case %s has the label %q", "write 1 for an incident, 0 for an ordinary row, or -1", names[i], scored.column("label")[i])
		}
		c := s[names[i]]
		if c == nil {
			c = &labelledCase{highest: map[string]float64{}}
			s[names[i]] = c
		}
		c.label = max(c.label, label)
		c.rows++
		if alerts[i] == "true" {
			c.alerts++
		}
		for name, scores := range rankings {
			if c.rows == 1 || scores[i] > c.highest[name] {
				c.highest[name] = scores[i]
			}
		}
	}
	return nil
}

func (s caseSet) summarize(r *LabelledLogResult) error {
	var labels []float64
	var ordinaryRows, falseAlerts int
	rankings := map[string][]float64{}
	for _, c := range s {
		labels = append(labels, c.label)
		for name, score := range c.highest {
			rankings[name] = append(rankings[name], score)
		}
		if c.label == 1 {
			r.Incidents++
			r.Found += min(c.alerts, 1)
			continue
		}
		r.FalseCases += min(c.alerts, 1)
		ordinaryRows += c.rows
		falseAlerts += c.alerts
	}
	r.FalseAlertsPer1000 = 1000 * float64(falseAlerts) / float64(max(ordinaryRows, 1))
	r.AveragePrecision = map[string]float64{}
	if r.Incidents == 0 {
		return nil
	}
	for name, scores := range rankings {
		d, err := measureRanking(labels, scores)
		if err != nil {
			return err
		}
		r.AveragePrecision[name] = d.AveragePrecision
	}
	return nil
}

// textTable holds a csv file.
type textTable struct {
	header []string
	rows   [][]string
}

// readTextTable reads a csv file, which is compressed if its name ends in .gz.
func readTextTable(path string) (textTable, error) {
	f, err := os.Open(path)
	if err != nil {
		return textTable{}, err
	}
	defer f.Close()
	var text io.Reader = f
	if filepath.Ext(path) == ".gz" {
		if text, err = gzip.NewReader(f); err != nil {
			return textTable{}, err
		}
	}
	records, err := csv.NewReader(text).ReadAll()
	if err != nil || len(records) == 0 {
		return textTable{}, err
	}
	return textTable{records[0], records[1:]}, nil
}

// column returns the values of a column. They are empty if there is no such column.
func (t textTable) column(name string) []string {
	values := make([]string, len(t.rows))
	if at := slices.Index(t.header, name); at >= 0 {
		for i, row := range t.rows {
			values[i] = row[at]
		}
	}
	return values
}

// numbers returns the values of a column, with NaN for those that are no numbers.
func (t textTable) numbers(name string) (values []float64) {
	for _, text := range t.column(name) {
		x, err := strconv.ParseFloat(text, 64)
		if err != nil {
			x = math.NaN()
		}
		values = append(values, x)
	}
	return values
}
