package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
	"github.com/tidemill/tidemill/internal/model/graphfile"
	"github.com/tidemill/tidemill/internal/model/modelkind"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// graphFileReport is the result of inspect for a graph file.
type graphFileReport struct {
	Graph    string             `json:"graph"` // SHA-256 of the file
	Manifest graphfile.Manifest `json:"manifest"`
}

// inspectModelFile validates a model file and prints its contents.
func (a *app) inspectModelFile(ctx context.Context, name string) error {
	info, err := os.Stat(name)
	if err != nil {
		return input.WrapFileError(name, err)
	}
	if modelkind.OfFile(name) == modelkind.Exported {
		return a.inspectExported(ctx, name)
	}
	if info.Size() > graphfile.MaxBytes {
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("the file has %d bytes, which is too large", info.Size()),
			Remedy: fmt.Sprintf("give a store's directory, or a graph file, which has at most %d", graphfile.MaxBytes)}
	}
	data, err := input.ReadFileWithLimit(name, "a model file", graphfile.MaxBytes)
	if err != nil {
		return err
	}
	if modelkind.Of(data) == modelkind.Foreign {
		return a.inspectForeignModel(name, data)
	}
	f, err := graphfile.Decode(data, name)
	if err != nil {
		return err
	}
	return a.printResult(graphFileReport{f.Hash, f.Manifest}, func(w io.Writer) { showGraphFile(w, f) })
}

// inspectExported verifies an exported model and describes it.
func (a *app) inspectExported(ctx context.Context, name string) error {
	out, err := modelctl.InspectExported(ctx, name)
	if err != nil {
		return err
	}
	return a.printResult(out, func(w io.Writer) {
		fmt.Fprintln(w, "an exported Tidemill model; its files match their checksums")
		showExportedModelSummary(w, out)
	})
}

func showGraphFile(w io.Writer, f *graphfile.File) {
	m := &f.Manifest
	framework, version := m.Made.Framework()
	fmt.Fprintf(w, "graph %s (%s): %s %s, TensorFlow %s, %d ops\n", f.Hash[:12], m.Name, framework, version, m.Made.TensorFlow, len(m.Ops))
	predicts := m.Prediction.Kind
	if m.Prediction.Width > 1 {
		predicts = fmt.Sprintf("%s of %d", predicts, m.Prediction.Width)
	}
	learns := "a " + m.Label.Type + " label"
	if m.OwnLoss != nil {
		learns = "by its own loss"
	}
	fmt.Fprintf(w, "learns %s, predicts a %s; on %d random rows losses differed from the model's by %.1e, gradients by %.1e\n\n",
		learns, predicts, m.Check.Rows, m.Check.Loss, m.Check.Gradient)
	var rows [][]string
	for i := range m.Inputs {
		in := &m.Inputs[i]
		switch in.Kind {
		case graphfile.Numbers:
			rows = append(rows, []string{"number", strings.Join(in.Features, " "), "–", "–"})
		case graphfile.Rows:
			n, _ := in.Positions()
			rows = append(rows, []string{"ids", in.Feature, in.Table, fmt.Sprint(n)})
		}
	}
	display.Table(w, "INPUT FEATURE TABLE IDS", rows)
	fmt.Fprintln(w)
	rows = nil
	for _, t := range m.Tables {
		rows = append(rows, []string{"table", t.Name, fmt.Sprintf("[any, %d]", t.Dim), fmt.Sprintf("%s %s", t.Init.Kind, numtext.Rounded(t.Init.Scale, 6))})
	}
	for _, p := range m.Parameters {
		begins := "as exported"
		if p.Kind == graphfile.Moving {
			begins += fmt.Sprintf(", momentum %s", numtext.Rounded(p.Momentum, 6))
		}
		rows = append(rows, []string{p.Kind, p.Name, fmt.Sprint(p.Shape), begins})
	}
	display.Table(w, "PARAMETER NAME SHAPE INITIAL-VALUE", rows)
}
