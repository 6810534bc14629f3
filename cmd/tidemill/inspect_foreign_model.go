package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/compute/foreign"
)

// foreignModelReport is the result of inspect for a model that another library trained.
type foreignModelReport struct {
	Maker    string               `json:"maker"`
	Predicts string               `json:"predicts"`
	Classes  []string             `json:"classes,omitempty"`
	Columns  []foreignModelColumn `json:"columns"`
}

type foreignModelColumn struct {
	Name       string   `json:"name,omitempty"` // empty if the file does not name its inputs
	Takes      string   `json:"takes"`          // type of the input: number, text or category
	Categories []string `json:"categories,omitempty"`
}

func (a *app) inspectForeignModel(name string, data []byte) error {
	m, err := foreign.Read(data)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	r := foreignModelReport{Maker: m.Maker, Predicts: m.DescribeOutput(), Classes: m.Classes}
	for _, in := range m.Inputs {
		c := foreignModelColumn{in.Name, "number", in.Categories}
		switch {
		case in.Text:
			c.Takes = "text"
		case in.Categorical:
			c.Takes = "category"
		}
		r.Columns = append(r.Columns, c)
	}
	return a.printResult(r, func(w io.Writer) { showForeignModel(w, &r) })
}

func showForeignModel(w io.Writer, r *foreignModelReport) {
	fmt.Fprintf(w, "%s; predicts %s", r.Maker, r.Predicts)
	if len(r.Classes) > 0 {
		fmt.Fprintf(w, ": %s", strings.Join(r.Classes, ", "))
	}
	fmt.Fprint(w, "\n\n")
	var rows [][]string
	for i, c := range r.Columns {
		takes := c.Takes
		if len(c.Categories) > 0 {
			takes = joinTruncated(c.Categories, 8)
		}
		rows = append(rows, []string{fmt.Sprint(i + 1), cmp.Or(c.Name, "–"), takes})
	}
	display.Table(w, "INPUT COLUMN TYPE", rows)
}

// joinTruncated joins strings with commas, up to the given limit. It appends the number of strings that were left out.
func joinTruncated(all []string, most int) string {
	if len(all) <= most {
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(all[:most], ", "), len(all)-most)
}
