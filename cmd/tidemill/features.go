package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/file/parquet"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/windowed"
)

// mostPages is how much features remembers of one key's windows where train.max_rows does not say: up to about a gigabyte.
const mostPages = 4 << 20

func newFeatures(a *app) *cobra.Command {
	var (
		p                   peer
		url, output, format string
		read                file.Options
	)
	cmd := &cobra.Command{
		Use:   "features {JOB.yaml | JOB.sql} [TOPIC|FILE] --output TABLE.parquet",
		Short: "Export rows together with the columns that a job computes",
		Long: `Write the rows of a topic or file to a table, together with the columns that a job computes:
expressions such as ln(1 + amount), and windowed counts, sums and means per key. Rows that the job's
where condition excludes are left out.

Values are point-in-time correct: each row's aggregates cover the row itself and earlier rows of its
partition. The output is ordered by partition, then by offset. It covers the whole topic, regardless
of stream.from. Rows without a time are skipped and counted.

Without TOPIC or FILE, the job's own topic is read. A name with a file extension (.csv, .parquet) is
taken as a file.

The extension of --output selects Parquet, Arrow or CSV. If the input already has a column with the
name of a count, sum or mean, that column is kept. An expression replaces an input column of the
same name.`,
		Example: `  tidemill features fraud.yaml payments --output payments.parquet
  tidemill features fraud.yaml payments.csv --output table.csv`,
		Args: args(1, 2, "JOB.yaml"),
		RunE: func(cmd *cobra.Command, given []string) (err error) {
			if output == "" {
				return tidemill.Invalid("--output is missing", "name the table to write: --output TABLE.parquet")
			}
			to, err := writtenAs(output)
			if err != nil {
				return err
			}
			data, err := readInput(a.in, given[0])
			if err != nil {
				return err
			}
			data, located, err := asYAML(spec.Plain(data), given[0])
			if err != nil {
				return err
			}
			defer func() { err = located(err) }()
			doc, err := spec.Parse(data, given[0])
			if err != nil {
				return err
			}
			if err := holdModels(doc, given[0]); err != nil {
				return err
			}
			read.Format, read.Parquet = file.Format(format), parquet.Open
			name := ""
			if len(given) > 1 {
				name = given[1]
			}
			var l *rowLog
			if _, err := file.FormatOf(name); err == nil || format != "" || strings.ContainsAny(name, `/\`) {
				l, err = fileLog(name, output, doc.Spec, read)
				if err != nil {
					return err
				}
			} else if l, err = a.topicLog(cmd.Context(), &p, url, name, doc); err != nil {
				return err
			}
			defer l.close()
			return a.features(cmd.Context(), doc, l, to, output)
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&output, "output", "", "table to write: a name that ends in .parquet, .arrow or .csv")
	p.streamFlags(cmd, &url)
	dataDirFlag(cmd, &p.dataDir, "data directory of a local node, from which its stream's address is read")
	securityFlags(cmd, &p.security)
	fl.StringVar(&format, "format", "", "format of FILE: csv, tsv, jsonl, libsvm, arrow or parquet (default: by the file's name)")
	readFlags(cmd, &read)
	_ = cmd.MarkFlagFilename("output", "parquet", "arrow", "csv")
	return cmd
}

// featured is what features prints.
type featured struct {
	Output string   `json:"output"`
	Rows   int64    `json:"rows"`
	Made   []string `json:"made"` // columns that were made
	// Rows without a time, which were left out, and with one that is still to come.
	Untimed int64 `json:"untimed,omitempty"`
	// Excluded counts rows for which the job's condition is not true; they are left out.
	Excluded int64 `json:"excluded,omitempty"`
	// Repeated counts the rows that the job's dedup leaves out.
	Repeated int64 `json:"repeated,omitempty"`
	// NotNumbers counts by column the values that are missing because what was computed is no number, or could not be read.
	NotNumbers map[string]int64 `json:"not_numbers,omitempty"`
	Future     int64            `json:"future,omitempty"`
	// See windowed.Pages.
	Forgotten int64 `json:"forgotten,omitempty"`
	Late      int64 `json:"late,omitempty"`
	Beyond    int64 `json:"beyond,omitempty"`
	Long      int64 `json:"long,omitempty"`
	// WholeFrom is when windows no longer reach back before the first row that the topic still holds.
	WholeFrom *time.Time `json:"whole_from,omitempty"`
	Notes     []string   `json:"notes,omitempty"`
}

// features writes the table of l. What was there under its name is replaced once the new one is whole.
func (a *app) features(ctx context.Context, doc *spec.Document, l *rowLog, format file.Format, output string) (err error) {
	made, err := doc.Columns(l.schema)
	if err != nil {
		return err
	}
	plan, err := windowed.Compile(doc.Spec, l.schema, doc.Place)
	if err != nil {
		return err
	}
	spread := plan.Spread(l.name)
	spread.Grown = l.grown
	if l.partitions > 1 { // what cannot work is found before the first partition was read whole
		for p := range l.partitions {
			if err := l.read(ctx, p, checkRows, func(_ int64, rows arrow.RecordBatch) error { return spread.See(p, rows) }); err != nil {
				return err
			}
		}
	}
	part := output + ".part"
	f, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o644)
	if err != nil {
		return inputFile(part, err)
	}
	defer func() {
		if err != nil {
			_ = f.Close()
			_ = os.Remove(part)
		}
	}()
	b := bufio.NewWriterSize(f, 1<<20)
	w, err := file.NewWriter(b, format, made.Schema(feature.WithoutCopies(plan.Schema())), parquet.NewWriter)
	if err != nil {
		return err
	}
	t := tabler{plan: plan, made: made, maker: made.NewMaker(), w: w, log: l, most: mostPages, now: time.Now(), out: featured{Output: output, Made: append(made.Names(), plan.Made()...)}}
	t.out.Made = slices.DeleteFunc(t.out.Made, func(name string) bool { return name == feature.CopiesColumn })
	if m := doc.Spec.Train.MaxRows; m > 0 {
		t.most = int(min(m, 1<<31))
	}
	bar := newBar(a.err)
	defer bar.done()
	for p := range l.partitions {
		pages := plan.Pages(t.most)
		err := l.read(ctx, p, 1<<62, func(first int64, rows arrow.RecordBatch) error {
			bar.show(-1, fmt.Sprintf("%s rows", count(t.out.Rows)))
			if l.partitions > 1 {
				if err := spread.See(p, rows); err != nil {
					return err
				}
			}
			return t.add(p, first, pages, rows)
		})
		if err != nil {
			return err
		}
		t.out.Forgotten, t.out.Late, t.out.Beyond = t.out.Forgotten+pages.Forgotten, t.out.Late+pages.Late, t.out.Beyond+pages.Beyond
		t.out.Long += pages.Long
	}
	if err := errors.Join(w.Close(), b.Flush(), f.Close()); err != nil {
		return err
	}
	if err := os.Rename(part, output); err != nil {
		return err
	}
	bar.done()
	t.note(spread.Strays())
	return a.result(t.out, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s rows", output, count(t.out.Rows))
		if len(t.out.Made) > 0 {
			fmt.Fprintf(w, " with %s", cell(strings.Join(t.out.Made, ", ")))
		}
		fmt.Fprintln(w)
		for _, n := range t.out.Notes {
			fmt.Fprintln(w, n)
		}
	})
}

// tabler writes a table's rows and notes what was odd.
type tabler struct {
	plan    *windowed.Plan
	made    *expr.Columns
	maker   *expr.Maker
	w       file.Writer
	log     *rowLog
	most    int
	now     time.Time
	out     featured
	times   []int64
	untimed string // where the first such row is
	future  string
}

// add writes rows of a partition, the first of which has that offset.
func (t *tabler) add(p int, first int64, pages *windowed.Pages, rows arrow.RecordBatch) error {
	excluded, err := t.maker.Excluded(rows)
	if err != nil {
		return err
	}
	if len(excluded) > 0 {
		t.out.Excluded += int64(len(excluded))
		out := make([]feature.BadRow, len(excluded))
		for i, row := range excluded {
			out[i].Row = row
		}
		rows = feature.Drop(rows, out)
		defer rows.Release()
	}
	t.times = t.plan.Times(t.times, rows)
	soon, earliest := t.now.Add(time.Minute).UnixMilli(), int64(feature.NoTime)
	for i, ms := range t.times {
		if earliest == feature.NoTime {
			earliest = ms
		}
		if ms > soon {
			if t.out.Future++; t.future == "" {
				t.future = t.log.place(p, first+behind(excluded, i))
			}
		}
	}
	if t.log.cut[p] && earliest != feature.NoTime {
		t.log.cut[p] = false
		whole := time.UnixMilli(earliest).Add(t.plan.Longest()).UTC()
		if t.out.WholeFrom == nil || whole.After(*t.out.WholeFrom) {
			t.out.WholeFrom = &whole
		}
	}
	bad := t.plan.Check(rows)
	if len(bad) > 0 && t.untimed == "" {
		t.untimed = t.log.place(p, first+behind(excluded, bad[0].Row))
	}
	t.out.Untimed += int64(len(bad))
	timed := feature.Drop(rows, bad)
	defer timed.Release()
	if timed.NumRows() == 0 {
		return nil
	}
	remembered, err := t.plan.Batch(pages, timed)
	if err != nil {
		return err
	}
	defer remembered.Release()
	columns, none, err := t.maker.Made(timed)
	if err != nil {
		return err
	}
	for i, n := range none {
		if n > 0 {
			if t.out.NotNumbers == nil {
				t.out.NotNumbers = map[string]int64{}
			}
			t.out.NotNumbers[t.made.Names()[i]] += int64(n)
		}
	}
	joined := t.made.Join(remembered, columns)
	defer joined.Release()
	out := feature.DropRepeats(joined)
	defer out.Release()
	t.out.Repeated += joined.NumRows() - out.NumRows()
	t.out.Rows += out.NumRows()
	return t.w.Write(out)
}

// behind returns which row was number i among those that are left without some, which rise.
func behind(without []int, i int) int64 {
	for _, row := range without {
		if row > i {
			break
		}
		i++
	}
	return int64(i)
}

// note says what was odd in words.
func (t *tabler) note(strays int64) {
	o := &t.out
	say := func(some bool, text string, args ...any) {
		if some {
			o.Notes = append(o.Notes, fmt.Sprintf(text, args...))
		}
	}
	say(o.Excluded > 0, "%s rows are left out, as the job's condition is not true for them", count(o.Excluded))
	say(o.Repeated > 0, "%s rows are left out, as they repeat the id of an earlier row", count(o.Repeated))
	for _, name := range slices.Sorted(maps.Keys(o.NotNumbers)) {
		say(true, "%s: %s values are missing, as they are no numbers or cannot be read", name, count(o.NotNumbers[name]))
	}
	say(o.Untimed > 0, "%s rows without a time are left out, the first is %s", count(o.Untimed), t.untimed)
	say(o.Future > 0, "%s rows have times that are still to come, the first is %s: only rows of such times see them", count(o.Future), t.future)
	say(o.WholeFrom != nil, "the topic no longer holds its first rows: values are whole from %s on", orTime(o.WholeFrom))
	say(o.Forgotten > 0, "%s values are missing, as there was no room for their keys: raise train.max_rows above %s", count(o.Forgotten), count(int64(t.most)))
	say(o.Late > 0, "%s rows came late, after some of what they look back at had made room: raise time.max_out_of_order", count(o.Late))
	say(o.Beyond > 0, "%s numbers are not finite or too large for a sum, and left out of it", count(o.Beyond))
	say(o.Long > 0, "%s texts are too long for the column that keeps them, and count as null: raise its max_bytes, which is %d by default", count(o.Long), windowed.DefaultBytes)
	say(strays > 0, "about %d rows in a thousand lie in another partition than others of their key, and do not see those", strays)
}

func orTime(t *time.Time) string {
	if t == nil {
		return ""
	}
	return stamp(*t)
}
