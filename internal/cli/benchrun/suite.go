package benchrun

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// SuiteOptions holds the settings that all benchmarks of the suite share.
type SuiteOptions struct {
	Dir  string
	HTML string
	Runs int
	Seed uint64
}

// Suite runs benchmarks in a temporary directory, which it removes afterwards. The function run must pass each finished
// report to its callback, which forwards the report to the last argument of Suite. At the end Suite writes all reports
// to f.HTML, if that is set.
func Suite(f *SuiteOptions, run func(dir string, done func(*report.Report) error) error, each func(*report.Report) error) (err error) {
	if f.Runs < 1 {
		return tidemill.Invalid("--runs %d is too small", "give at least 1", f.Runs)
	}
	var page *os.File
	if f.HTML != "" {
		// Create the file first, so that a bad path fails before the benchmark runs.
		if page, err = os.Create(f.HTML); err != nil {
			return tidemill.Invalid("--html: the file %q cannot be written: %v", "check the folder and its permissions", filepath.Base(f.HTML), errtext.WithoutPath(err))
		}
		defer page.Close()
	}
	if f.Dir != "" {
		if err := os.MkdirAll(f.Dir, 0o755); err != nil {
			return tidemill.Invalid("--dir: %v", "give a directory that can be written", errtext.WithoutPath(err))
		}
	}
	dir, err := os.MkdirTemp(f.Dir, "tidemill-bench-")
	if err != nil {
		return fmt.Errorf("cannot create a temporary directory; free space or give --dir: %w", errtext.WithoutPath(err))
	}
	defer func() {
		if rerr := os.RemoveAll(dir); rerr != nil && err == nil {
			err = fmt.Errorf("cannot remove the directory of the run: %w", errtext.WithoutPath(rerr))
		}
	}()
	var all []*report.Report
	err = run(dir, func(r *report.Report) error {
		all = append(all, r)
		return each(r)
	})
	if err != nil {
		return err
	}
	if page != nil {
		if err := report.HTML(page, all...); err != nil {
			return fmt.Errorf("the report: %w", errtext.WithoutPath(err))
		}
		return page.Close()
	}
	return nil
}
