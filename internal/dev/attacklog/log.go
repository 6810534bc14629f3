// Package attacklog generates logs with labelled attacks, on which tidemill bench quality compares anomaly detectors.
//
// The ordinary rows are uneven, as in real logs. Keys differ in activity by orders of magnitude, follow day and night, start late and
// pause. Each log also has harmless rows that resemble its attacks.
package attacklog

import (
	"cmp"
	"encoding/csv"
	"io"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// TruthColumns names the last columns of a log's file. They mark the attacks, so a detector must not read them.
var TruthColumns = []string{"label", "kind", "incident"}

// Log is a generated log.
type Log struct {
	Name    string
	Columns []string   // names of a row's Values
	By      string     // the key that a detector is given
	Keys    [][]string // the keys by which an analyst might count rows; a part is a column, or a condition such as result=failed
	Rows    []Row      // in time order
}

// Row is one row of a log.
type Row struct {
	Time   time.Time
	Values []string
	Attack
}

// Attack identifies the attack that a row belongs to. It is zero for an ordinary row.
type Attack struct {
	Kind     string
	Incident int // number of the attack in its log, from 1
}

// Label returns 1 for a row of an attack, and 0 for an ordinary row.
func (a Attack) Label() int { return min(a.Incident, 1) }

// All returns all logs. Equal seeds give equal logs.
func All(seed uint64) []Log {
	var logs []Log
	for i, generate := range []func(*generator) Log{sshUsers, sshAddresses, sshShort, web, transfers, metrics} {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, uint64(i)))}
		log := generate(g)
		log.Rows = g.rows
		slices.SortStableFunc(log.Rows, func(a, b Row) int { return cmp.Compare(a.Time.Unix(), b.Time.Unix()) })
		logs = append(logs, log)
	}
	return logs
}

// WriteCSV writes the log with the columns ts, Columns and TruthColumns.
func (l Log) WriteCSV(w io.Writer) error {
	records := [][]string{slices.Concat([]string{"ts"}, l.Columns, TruthColumns)}
	for _, row := range l.Rows {
		truth := []string{strconv.Itoa(row.Label()), row.Kind, strconv.Itoa(row.Incident)}
		records = append(records, slices.Concat([]string{row.Time.Format(time.RFC3339)}, row.Values, truth))
	}
	return csv.NewWriter(w).WriteAll(records)
}
