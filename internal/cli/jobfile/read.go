package jobfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// TranslateToYAMLIfSQL returns a job file as YAML, translating it if it is SQL. The returned function converts the positions in an
// error from the YAML to the original file.
func TranslateToYAMLIfSQL(data []byte, file string) (yaml []byte, located func(error) error, err error) {
	if !sql.Is(file, data) {
		return data, func(err error) error { return err }, nil
	}
	t, err := sql.Translate(data, file)
	if err != nil {
		return nil, nil, err
	}
	return t.YAML, func(err error) error {
		if wire := (*rpc.Error)(nil); errors.As(err, &wire) {
			moved := *wire
			moved.Message = t.RemapMessagePositions(wire.Message)
			return &moved
		}
		return t.RemapErrorPositions(err)
	}, nil
}

// ReadGraph reads and validates the graph file that a job names, or returns nil if it names none. A relative path starts at
// the job file's folder.
func ReadGraph(doc *spec.Document, specFile string) ([]byte, error) {
	name := doc.Spec.Architecture.File
	if doc.Spec.Architecture.Kind != tidemill.Graph {
		return nil, nil
	}
	if specFile != "-" && !filepath.IsAbs(name) {
		name = filepath.Join(filepath.Dir(specFile), name)
	}
	bad := func(what, remedy string) error {
		return &tidemill.InputError{Place: doc.Place("architecture.file"), What: what, Remedy: remedy}
	}
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, bad(fmt.Sprintf("graph file %s: %v", name, errtext.WithoutPath(err)), "give its path relative to the spec, or make it with tidemill.keras.export or tidemill.torch.export")
	case info.IsDir():
		return nil, bad(fmt.Sprintf("%s is a folder, such as a SavedModel", name), "make a graph file with tidemill.keras.export or tidemill.torch.export")
	case !info.Mode().IsRegular():
		return nil, bad(fmt.Sprintf("%s is not a regular file", name), "make a graph file with tidemill.keras.export or tidemill.torch.export")
	case info.Size() > graphfile.MaxBytes:
		return nil, bad(fmt.Sprintf("%s has %d bytes", name, info.Size()), fmt.Sprintf("a graph file has at most %d", graphfile.MaxBytes))
	}
	data, err := input.ReadFileWithLimit(name, "a graph file", graphfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	_, err = graphfile.Decode(data, name)
	return data, err
}

// Columns lists the input columns that a job reads. File readers use the list to match column names that differ in case.
func Columns(s *tidemill.Spec) []string {
	names := append([]string{s.Label.Column, s.Time.Column, s.Weight, s.Dedup.Column}, s.Updates.ID...)
	for _, f := range feature.WithSeriesFeatures(s) {
		names = append(names, f.Column)
	}
	made := map[string]bool{"": true, "*": true}
	var read, aggregated []string // columns that expressions and windows read; these are input columns even if the job has one of the same name
	for _, m := range windowed.Columns(s) {
		aggregated = append(aggregated, windowed.InputColumns(s, &m, nil)...)
		made[m.Name] = true
		read = append(read, expr.ReferencedColumns(m.Expr)...)
	}
	read = append(read, expr.ReferencedColumns(s.Where)...)
	for _, n := range read {
		made[n] = windowed.IsAggregate(s, n)
	}
	for _, n := range aggregated {
		made[n] = false
	}
	names = slices.Concat(names, aggregated, read)
	out := names[:0]
	for _, n := range names {
		if !made[n] {
			made[n] = true
			out = append(out, n)
		}
	}
	return out
}
