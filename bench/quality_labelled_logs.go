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

// # The folder of labelled logs
//
// The folder needs sets.json, such as {"auth": {"by": "address", "nums": []}}, and auth.csv.gz with the inputs, ts, case and label (1, 0,
// or −1 to skip the row). A column series makes one job for each value.

// These constants name the methods that rank rows by how anomalous they are. [CountPerKey] is a fourth method. The names are the keys of
// [LabelledLogResult.AveragePrecision].
const (
	ByTail       = "tail"       // ranks by the output column "tail": the share of recent rows that scored at least as high
	ByPrediction = "prediction" // ranks by the output column "prediction", which is Tidemill's anomaly score
	ZScore       = "z-score"    // ranks by the largest absolute z-score of a row's numeric columns, relative to the earlier rows
)

// LabelledLogResult holds the results of anomaly detection on one labelled log or set of metrics.
//
// Rows with the same value in the column "case" form a case. A case is either an incident or a group of ordinary rows. The score of a case
// is the highest score of its rows, so an incident with very many rows counts only once.
type LabelledLogResult struct {
	Set       string `json:"set"`
	Rows      int    `json:"rows"`
	Incidents int    `json:"incidents"`
	// AveragePrecision holds the average precision of each ranking method that applies to the data set. It is empty if the
	// data set has no incidents.
	AveragePrecision       map[string]float64 `json:"average_precision"`
	IncidentsFound         int                `json:"found"`                 // number of incidents that raised an alert
	FalsePositiveCases     int                `json:"false_cases"`           // number of cases that are not incidents but raised an alert
	FalseAlertsPer1000Rows float64            `json:"false_alerts_per_1000"` // alerts per 1,000 ordinary rows
}

// labelledLogConfig names the columns of one data set. It is an entry of sets.json.
type labelledLogConfig struct {
	KeyColumn     string   `json:"by"`
	NumberColumns []string `json:"nums"`
}

// HasLabelledLogs reports whether folder contains sets.json, the file that lists the data sets for [LabelledLogs].
func HasLabelledLogs(folder string) bool {
	_, err := os.Stat(filepath.Join(folder, "sets.json"))
	return folder != "" && err == nil
}

// LabelledLogs compares learn --anomalies with two simple detectors on the data sets in the folder cfg.Data.
// The note above describes their format. The other fields of cfg that it uses are Binary, Dir, Sets and Say.
func LabelledLogs(ctx context.Context, cfg QualityConfig) (results []LabelledLogResult, err error) {
	var sets map[string]labelledLogConfig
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
		if errors.Is(err, fs.ErrNotExist) && cfg.Say != nil { // skip a missing data set only if the user can be told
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

// measure evaluates anomaly detection on one data set. It scores each time series (the rows with the same value in the column "series")
// separately, compares the scores and alerts with the labels, and writes the totals to result.
func (l labelledLogConfig) measure(ctx context.Context, cfg QualityConfig, table textTable, result *LabelledLogResult) error {
	for _, name := range append([]string{"label", "case", l.KeyColumn}, l.NumberColumns...) {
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

// learn runs the command "tidemill learn --anomalies" on the table, without showing it the labels. It returns the table with the command's
// output columns added.
func (l labelledLogConfig) learn(ctx context.Context, cfg QualityConfig, table textTable) (textTable, error) {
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
	if l.KeyColumn != "" {
		args = append(args, "--by", l.KeyColumn)
	}
	if err := runAndDecodeJSON(ctx, &struct{}{}, cfg.Binary, args...); err != nil {
		return textTable{}, err
	}
	return readTextTable(out)
}

// rankings returns the anomaly score of each row, for each ranking method that applies to the data set.
func (l labelledLogConfig) rankings(scored textTable) (map[string][]float64, error) {
	all := map[string][]float64{ByPrediction: scored.numbers("prediction")}
	for _, tail := range scored.numbers("tail") {
		all[ByTail] = append(all[ByTail], -math.Log(tail+1e-300))
	}
	if len(l.NumberColumns) > 0 {
		all[ZScore] = make([]float64, len(scored.rows))
	}
	for _, name := range l.NumberColumns {
		raiseToZScores(all[ZScore], scored.numbers(name))
	}
	if l.KeyColumn == "" || !slices.Contains(scored.header, "ts") {
		return all, nil
	}
	log, keys := attacklog.Log{Columns: []string{"key", "has key"}}, scored.column(l.KeyColumn)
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

// raiseToZScores sets scores[i] to the absolute z-score of values[i] if that is higher. The z-score uses the mean and the standard
// deviation of the earlier values.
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

// caseSet holds the incidents and the groups of ordinary rows of a data set. Its key is the column "case", which names a row's incident
// or group.
type caseSet map[string]*labelledRowGroup

// labelledRowGroup summarizes the rows of one incident, or of one group of ordinary rows.
type labelledRowGroup struct {
	label                float64 // 1 for an incident, 0 for ordinary rows
	rowCount, alertCount int
	maxScoreByMethod     map[string]float64 // the highest score of the rows, by the name of the ranking method
}

// add counts each scored row towards its incident or group of ordinary rows. It skips rows with the label -1.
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
			c = &labelledRowGroup{maxScoreByMethod: map[string]float64{}}
			s[names[i]] = c
		}
		c.label = max(c.label, label)
		c.rowCount++
		if alerts[i] == "true" {
			c.alertCount++
		}
		for name, scores := range rankings {
			if c.rowCount == 1 || scores[i] > c.maxScoreByMethod[name] {
				c.maxScoreByMethod[name] = scores[i]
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
		for name, score := range c.maxScoreByMethod {
			rankings[name] = append(rankings[name], score)
		}
		if c.label == 1 {
			r.Incidents++
			r.IncidentsFound += min(c.alertCount, 1)
			continue
		}
		r.FalsePositiveCases += min(c.alertCount, 1)
		ordinaryRows += c.rowCount
		falseAlerts += c.alertCount
	}
	r.FalseAlertsPer1000Rows = 1000 * float64(falseAlerts) / float64(max(ordinaryRows, 1))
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

// numbers returns the values of a column, parsed as numbers. A value that cannot be parsed becomes NaN.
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
