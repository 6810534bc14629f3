package main

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/control"
)

func newImportCommand(a *app) *cobra.Command {
	p, o := connect.Target{}, control.Import{}
	var (
		check   string
		missing float64
	)
	cmd := &cobra.Command{
		Use:   "import MODEL FILE",
		Short: "Import a model trained with scikit-learn, LightGBM, XGBoost, CatBoost or PyTorch",
		Long: `Create a version of MODEL from a file written by another library: ONNX, LightGBM text, or XGBoost
JSON or UBJSON. FILE may also be a model that tidemill export wrote.

The new version is a challenger. It is compared with the serving version on labelled rows that
arrive from now on, and replaces it once it proves better. It is withdrawn if it later does worse
than the baseline or than the newest versions of the model's own job.

Columns are matched to the file's inputs by name. If the inputs have no names, as with a matrix in
ONNX, the file gets the topic's numeric columns in order, or the columns in --columns. For a new
model, --topic and --label specify what it predicts.

The file is tried on a sample of the topic. --check also compares its answers with the library's
own: give some hundred rows, including rows with missing values, with a column named prediction.
For several classes, give prediction_0, prediction_1 and so on, in the file's order.`,
		Example: `  tidemill import fraud model.txt
  tidemill import fraud net.onnx --columns amount,age
  tidemill import churn churn.json --topic users --label churned`,
		Args: argCountValidator(2, 2, "MODEL FILE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			o.Model, o.File = given[0], filepath.Base(given[1])
			if cmd.Flags().Changed("missing") {
				o.Missing = &missing
			}
			if check != "" && o.NoCheck {
				return tidemill.Invalid("--check and --no-check contradict each other", "give one of them")
			}
			out, err := modelctl.Import(cmd.Context(), modelctl.ImportOptions{Import: o, Target: p, Path: given[1], CheckPath: check, Parquet: parquet.Open, Console: a.console()})
			if err != nil {
				return err
			}
			return a.printResult(out, func(w io.Writer) { showModelImportResult(w, o.File, &out) })
		},
	}
	addTargetNodeFlags(cmd, &p)
	f := cmd.Flags()
	f.StringSliceVar(&o.Columns, "columns", nil, "input columns in order, for a file that does not name them")
	f.StringVar(&o.Positive, "positive", "", "class in the file that corresponds to the positive label (default: the class of the same name)")
	f.StringVar(&o.Topic, "topic", "", "topic of a new model")
	f.StringVar(&o.Label, "label", "", "column that a new model predicts")
	f.StringVar(&o.UnseenFrom, "unseen-from", "", "the file was not trained on rows from this event time on, such as 2026-12-01T00:00:00Z (default: now)")
	f.StringVar(&check, "check", "", "file of rows with the library's predictions; the import is refused if its answers differ")
	f.BoolVar(&o.NoCheck, "no-check", false, "accept the file even if it fails the checks on a sample of the topic")
	f.StringSliceVar(&o.Classes, "classes", nil, "values of the label in the order of the file's classes")
	f.StringVar(&o.Scale, "scale", "", "scale of the outputs, if the file does not state it: probability or log-odds; for a regression, value or log")
	f.Float64Var(&missing, "missing", 0, "number that stood for a missing value in training, as XGBoost's missing=")
	f.BoolVar(&o.Codes, "codes", false, "categorical columns hold the codes that the model was trained on (XGBoost before 3.1)")
	f.StringSliceVar(&o.Categorical, "categorical", nil, "columns that were pandas categories, if a LightGBM file does not identify them")
	return cmd
}

func showModelImportResult(w io.Writer, file string, out *control.Imported) {
	fmt.Fprintf(w, "%s is version %d of model %s\n\n", file, out.Version, out.Model)
	var rows [][]string
	for i, j := range out.Joins {
		rows = append(rows, []string{cmp.Or(j.Input, fmt.Sprint("input ", i+1)), j.Column})
	}
	display.Table(w, "INPUT COLUMN", rows)
	for _, j := range out.Joins {
		if j.Values > 0 && j.Unknown == 0 { // columns with unknown values have a note instead
			fmt.Fprintf(w, "all %s sampled values of column %q match a category\n", display.Count(j.Values), j.Column)
		}
	}
	for _, n := range out.Notes {
		fmt.Fprintf(w, "\n%s\n", n)
	}
	if len(out.Answers) > 0 {
		fmt.Fprint(w, "\npredictions for the topic's first rows:")
		for i, x := range out.Answers {
			sep := ","
			if i == 0 || len(out.Answers) > 3 && i%(len(out.Answers)/3) != 0 { // a multiclass model has one value per class and row
				sep = ""
			}
			fmt.Fprintf(w, "%s %s", sep, numtext.Short(x))
		}
		fmt.Fprintln(w)
	}
	if out.NoLabel {
		fmt.Fprintf(w, "\nit has no label, so it serves once it has passed its checks; see: tidemill versions %s\n", out.Model)
		return
	}
	against := "the baseline"
	if out.Against != 0 {
		against = fmt.Sprintf("version %d, which serves", out.Against)
	}
	fmt.Fprintf(w, "\nit is compared with %s, on new labelled rows; follow the comparison with: tidemill versions %s\n", against, out.Model)
}
