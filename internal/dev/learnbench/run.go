package learnbench

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/dev/peerenv"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// Config holds the settings of Run. Dir, Binary, Parquet and Say are required, and Venv if a peer runs.
type Config struct {
	Dir    string // directory for the files and the nodes' data
	Binary string // path of the tidemill program
	Seed   uint64
	Runs   int   // number of runs of each system on each file
	Rows   int64 // number of rows of clicks; see Table.Fewer

	Tables  []string // names of generated tables
	Formats []string // csv or parquet
	Systems []string // some of Systems

	Venv, Python string // the peers' environment; see peerenv.SetUp
	Parquet      ParquetWriter
	Say          func(string) // receives a line before each step
}

// Own is the name of Tidemill among the systems.
const Own = "tidemill"

// SystemNames returns the names of the systems that can be measured.
func SystemNames() []string { return []string{Own, "lightgbm", "catboost", "vw"} }

// MinRows is the least number of rows of clicks. It leaves the other tables enough rows to have every class.
const MinRows = 20_000

// heldOutRows is the maximum number of rows on which a model is scored.
const heldOutRows = 20_000

func (c *Config) validate() (tables []Table, err error) {
	for _, name := range c.Tables {
		t, err := GeneratedTableByName(name)
		if err != nil {
			return nil, err
		}
		tables = append(tables, t)
	}
	for _, f := range c.Formats {
		if f != string(file.CSV) && f != string(file.Parquet) {
			return nil, tidemill.Invalid("there is no format %q in this benchmark", "use csv or parquet", f)
		}
	}
	for _, s := range c.Systems {
		if !slices.Contains(SystemNames(), s) {
			return nil, tidemill.Invalid("there is no system %q", "use "+strings.Join(SystemNames(), ", "), s)
		}
	}
	if c.Rows < MinRows {
		return nil, tidemill.Invalid("%d rows are too few", fmt.Sprintf("give at least %d", MinRows), c.Rows)
	}
	return tables, nil
}

// Run measures each system on each table in each format. The runs of the systems alternate. A peer that cannot be
// installed or fails is noted in the report, and the others still run.
func Run(ctx context.Context, cfg Config) (*report.Report, error) {
	tables, err := cfg.validate()
	if err != nil {
		return nil, err
	}
	b := &benchmark{Config: cfg, report: report.New("learn", "The whole way from a file to a model, for `tidemill learn` and other systems.")}
	if err := b.installPeerSystems(ctx); err != nil {
		return nil, err
	}
	for _, t := range tables {
		for _, format := range cfg.Formats {
			if err := b.measureAllSystems(ctx, t, format); err != nil {
				return nil, err
			}
		}
	}
	b.report.Note("loss is the log loss on rows that follow the file's. The stages of tidemill are those of `learn --json`.")
	return b.report.Done(), nil
}

// benchmark is the state of one call of Run.
type benchmark struct {
	Config
	env    *peerenv.Env // nil if no peer runs
	report *report.Report
}

// packageLockFiles returns the lock files with the packages that a system needs.
func packageLockFiles(system string) []string {
	switch system {
	case Own:
		return nil
	case "vw":
		return []string{"parquet", "vw"}
	}
	return []string{"parquet", "tables", "boosting"}
}

// installPeerSystems sets up the peers, and drops those from b.Systems whose packages are missing.
func (b *benchmark) installPeerSystems(ctx context.Context) (err error) {
	var locks []string
	for _, s := range b.Systems {
		locks = append(locks, packageLockFiles(s)...)
	}
	slices.Sort(locks)
	if len(locks) == 0 {
		return nil
	}
	if b.env, err = peerenv.SetUp(ctx, b.Venv, b.Python, filepath.Join(b.Dir, "scripts"), slices.Compact(locks), b.Say); err != nil {
		return err
	}
	b.Systems = slices.DeleteFunc(slices.Clone(b.Systems), func(s string) bool {
		for _, lock := range packageLockFiles(s) {
			if err := b.env.Missing[lock]; err != nil {
				b.report.Note(fmt.Sprintf("%s did not run: %v", s, err))
				return true
			}
		}
		return false
	})
	return nil
}

// generatedFiles is a generated file, and the file of the rows that follow.
type generatedFiles struct {
	Table
	train, test string
}

// measureAllSystems writes a table in one format, and measures all systems on it.
func (b *benchmark) measureAllSystems(ctx context.Context, t Table, format string) error {
	in := generatedFiles{t, filepath.Join(b.Dir, t.Name+"."+format), filepath.Join(b.Dir, "later."+format)}
	defer os.Remove(in.train)
	defer os.Remove(in.test)
	rows := b.Rows / t.Fewer
	b.Say(fmt.Sprintf("writing %d rows of %s as %s", rows, t.Name, format))
	if err := t.Write(in.train, b.Seed, 0, rows, b.Parquet); err != nil {
		return err
	}
	if err := t.Write(in.test, b.Seed, rows, min(rows, heldOutRows), b.Parquet); err != nil {
		return err
	}
	plot := report.Plot{Title: fmt.Sprintf("%s as %s", t.Name, format), YLabel: "seconds", Series: []report.Series{{Name: "wall time"}, {Name: "CPU time"}}}
	name := func(system string) string {
		return fmt.Sprintf("table=%s/format=%s/system=%s", t.Name, format, system)
	}
	failed := map[string]bool{}
	for range b.Runs {
		for _, system := range b.Systems {
			if failed[system] {
				continue
			}
			b.Say("running " + system)
			m, err := b.measureSystem(ctx, system, in)
			switch {
			case err == nil:
				b.report.Add(name(system), rows, m.metrics(rows))
			case system == Own || ctx.Err() != nil:
				return fmt.Errorf("%s on %s: %w", system, filepath.Base(in.train), err)
			default:
				failed[system] = true
				b.report.Note(fmt.Sprintf("%s failed on %s: %s", system, filepath.Base(in.train), peerenv.LastLine(err.Error())))
			}
		}
	}
	for _, system := range b.Systems {
		if len(b.report.Values(name(system), wallUnit)) > 0 {
			plot.Categories = append(plot.Categories, system)
			plot.Series[0].Y = append(plot.Series[0].Y, b.report.Median(name(system), wallUnit))
			plot.Series[1].Y = append(plot.Series[1].Y, b.report.Median(name(system), cpuUnit))
		}
	}
	b.report.Plots = append(b.report.Plots, plot)
	return nil
}
