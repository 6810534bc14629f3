package jobfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/graphfile"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/sql"
	"github.com/tidemill/tidemill/internal/windowed"
)

// AsYAML returns a job's file as YAML, whichever way it is written. Errors that name places of the YAML are to pass through located.
func AsYAML(data []byte, file string) (yaml []byte, located func(error) error, err error) {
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
			moved.Message = t.Text(wire.Message)
			return &moved
		}
		return t.Located(err)
	}, nil
}

// ReadGraph reads and checks the graph file that a spec names, relative to the spec's own folder;
// nil where it names none.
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
		return nil, bad(fmt.Sprintf("graph file %s: %v", name, patherr.Cause(err)), "give its path relative to the spec, or make it with tidemill.keras.export")
	case info.IsDir():
		return nil, bad(fmt.Sprintf("%s is a folder, such as a SavedModel is", name), "make a graph file with tidemill.keras.export")
	case !info.Mode().IsRegular():
		return nil, bad(fmt.Sprintf("%s is not a regular file", name), "make a graph file with tidemill.keras.export")
	case info.Size() > graphfile.MaxBytes:
		return nil, bad(fmt.Sprintf("%s has %d bytes", name, info.Size()), fmt.Sprintf("a graph file has at most %d", graphfile.MaxBytes))
	}
	data, err := input.ReadWhole(name, "a graph file", graphfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	_, err = graphfile.Decode(data, name)
	return data, err
}

// Columns lists the columns that a job names, so that those of a file are known in other letters too.
func Columns(s *tidemill.Spec) []string {
	names := []string{s.Label.Column, s.Time.Column, s.Weight, s.Dedup.Column}
	for i := range s.Features {
		names = append(names, s.Features[i].Column)
	}
	made := map[string]bool{"": true, "*": true}
	var read []string // by expressions: columns of the file, also where one that is made has the name
	for i := range s.Columns {
		m := &s.Columns[i]
		names = append(names, windowed.Reads(m, s.Stream.Topic, nil)...)
		made[m.Name] = true
		read = append(read, expr.Names(m.Expr)...)
	}
	read = append(read, expr.Names(s.Where)...)
	for _, n := range read {
		delete(made, n)
	}
	names = append(names, read...)
	out := names[:0]
	for _, n := range names {
		if !made[n] {
			made[n] = true
			out = append(out, n)
		}
	}
	return out
}
