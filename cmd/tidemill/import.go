package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/foreign"
	"github.com/tidemill/tidemill/jobs"
)

func newImport(a *app) *cobra.Command {
	p, o := peer{}, jobs.Import{}
	cmd := &cobra.Command{
		Use:   "import MODEL FILE",
		Short: "Import a model trained with scikit-learn, LightGBM, XGBoost, CatBoost or PyTorch",
		Long: `Create a version of MODEL from a file written by another library: ONNX, LightGBM text, or XGBoost
JSON or UBJSON.

The new version is a challenger. It is compared with the serving version on labelled rows that
arrive from now on, and replaces it once it proves better. It is withdrawn if it later does worse
than a constant prediction or than the newest versions of the model's own job.

Columns are matched to the file's inputs by name. If the inputs have no names, as with a matrix in
ONNX, the file gets the topic's numeric columns in order, or the columns in --columns. For a new
model, --topic and --label specify what it predicts.`,
		Example: `  tidemill import fraud model.txt
  tidemill import fraud net.onnx --columns amount,age
  tidemill import churn churn.json --topic users --label churned`,
		Args: args(2, 2, "MODEL FILE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			o.Model, o.File = given[0], filepath.Base(given[1])
			return a.importModel(cmd.Context(), &p, given[1], &o)
		},
	}
	p.flags(cmd)
	f := cmd.Flags()
	f.StringSliceVar(&o.Columns, "columns", nil, "input columns in order, for a file that does not name them")
	f.StringVar(&o.Positive, "positive", "", "class in the file that corresponds to the positive label (default: the class of the same name)")
	f.StringVar(&o.Topic, "topic", "", "topic of a new model")
	f.StringVar(&o.Label, "label", "", "column that a new model predicts")
	f.StringVar(&o.UnseenFrom, "unseen-from", "", "the file was not trained on rows from this event time on, such as 2026-12-01T00:00:00Z (default: now)")
	return cmd
}

func (a *app) importModel(ctx context.Context, p *peer, path string, o *jobs.Import) error {
	data, err := readModel(path)
	if err != nil {
		return err
	}
	if _, err := foreign.Read(data); err != nil { // before anything is sent
		return fmt.Errorf("%s: %w", path, err)
	}
	c, err := p.connect()
	if err != nil {
		return err
	}
	defer c.close()
	sums, err := sendModels(ctx, c, []modelFile{{o.File, data}})
	if err != nil {
		return err
	}
	o.Sum = sums[o.File]
	out, err := asked(ctx, c, func(ctx context.Context) (jobs.Imported, error) { return c.jobs.Import(ctx, o) })
	if err != nil {
		return err
	}
	return a.result(out, func(w io.Writer) { tellImport(w, o.File, &out) })
}

func tellImport(w io.Writer, file string, out *jobs.Imported) {
	fmt.Fprintf(w, "%s is version %d of model %s\n\n", file, out.Version, out.Model)
	var rows [][]string
	for i, j := range out.Joins {
		rows = append(rows, []string{orElse(j.Input, fmt.Sprint("number ", i+1)), j.Column})
	}
	table(w, "INPUT COLUMN", rows)
	for _, n := range out.Notes {
		fmt.Fprintf(w, "\n%s\n", n)
	}
	if len(out.Answers) > 0 {
		fmt.Fprint(w, "\nto the topic's first rows it answers")
		for i, x := range out.Answers {
			sep := ","
			if i == 0 || len(out.Answers) > 3 && i%(len(out.Answers)/3) != 0 { // a row has one for each class
				sep = ""
			}
			fmt.Fprintf(w, "%s %.4g", sep, x)
		}
		fmt.Fprintln(w)
	}
	against := "a constant prediction"
	if out.Against != 0 {
		against = fmt.Sprintf("version %d, which serves", out.Against)
	}
	fmt.Fprintf(w, "\nit is compared with %s, on the rows with a label that come from now on: tidemill versions %s\n", against, out.Model)
}
