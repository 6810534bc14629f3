package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/model/exported"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// evaluateFlags are the flags that evaluate and report share.
type evaluateFlags struct {
	rows predict.Options
	evaluator.Options
	precision, recall, share, threshold []float64
}

func (f *evaluateFlags) add(cmd *cobra.Command) {
	p := &f.rows.Target
	addTargetNodeFlags(cmd, p)
	addStreamFlags(cmd, p, &f.rows.StreamURL)
	addTextLayoutFlags(cmd, &f.rows.Read)
	fl := cmd.Flags()
	fl.StringVar(&f.rows.Serving, "serving", "", "gRPC address of a serving node, HOST:PORT (default: that of the node in --data-dir)")
	addJoinFlag(cmd, &f.rows.Join, joinTopicHelp)
	fl.StringVar(&f.rows.Format, "format", "", formatHelp)
	fl.StringVar(&f.Label, "label", "", "column that holds the label (default: the job's)")
	addLabelsFlag(cmd, &f.rows.Labels)
	fl.StringVar(&f.By, "by", "", "also report the metrics for each value of this column, and how well each value's rows are ranked")
	fl.IntVar(&f.Bins, "bins", 0, "number of bins for numbers and times in --by; 0 lists each value (default: 10 if there are more than 31 values that are no ids)")
	fl.BoolVar(&f.All, "all", false, "include the rows that the version was trained on, and those within the label delay after them")
	fl.Float64SliceVar(&f.precision, "precision", nil, "find the threshold with the highest recall at this precision, such as 0.9")
	fl.Float64SliceVar(&f.recall, "recall", nil, "find the highest threshold with this recall, such as 0.8")
	fl.Float64SliceVar(&f.share, "share", nil, "find the lowest threshold that flags at most this share of the rows, such as 0.01")
	fl.Float64SliceVar(&f.threshold, "threshold", nil, "report precision, recall and alerts per day at this probability, such as 0.35")
	addQuantilesFlag(cmd, &f.Quantiles, "for a regression, the quantiles to measure (default: 0.025,0.1,0.9,0.975)")
	for _, name := range []string{"precision", "recall", "share", "threshold"} {
		fl.Lookup(name).DefValue = "" // otherwise the help would show [] as the default
	}
	setFlagHelpGroup(cmd, inputGroup, "format")
	setFlagHelpGroup(cmd, serverGroup, "serving")
	cmd.ValidArgsFunction = jobNameCompleter(p)
}

// check validates the flags and completes f.Options.
func (f *evaluateFlags) check(cmd *cobra.Command) error {
	switch {
	case !cmd.Flags().Changed("bins"):
		f.Bins = evalmetrics.AutoBins
	case f.By == "":
		return tidemill.Invalid("--bins needs --by", "name the column to bin with --by")
	case f.Bins < 0 || f.Bins > evalmetrics.MaxGroups:
		return tidemill.Invalid("--bins %d is out of range", "give a number from 0 to 1000", f.Bins)
	}
	for i, metric := range []string{evalmetrics.Precision, evalmetrics.Recall, evalmetrics.Share, evalmetrics.AtLeast} {
		for _, wanted := range [][]float64{f.precision, f.recall, f.share, f.threshold}[i] {
			if !(wanted > 0 && wanted <= 1) {
				return tidemill.Invalid("--%s %s is out of range", "give a number above 0 and at most 1, such as 0.05 for 5 %", metric, numtext.Exact(wanted))
			}
			f.Goals = append(f.Goals, evalmetrics.Goal{Metric: metric, Wanted: wanted})
		}
	}
	return nil
}

func newEvaluateCommand(a *app) *cobra.Command {
	var f evaluateFlags
	cmd := &cobra.Command{
		Use:   "evaluate MODEL[@V] [FILE|TOPIC]",
		Short: "Measure a model's predictions on labelled rows",
		Long: `Replay labelled rows in order, have a serving node predict them, and print quality metrics: log loss,
AUC, average precision, precision and recall by threshold, or the errors of a regression. --json adds
the precision-recall and ROC curves.

One stored version predicts all rows, without live updates. V is previous, a version label, or the
number of any version whose files are retained; the default is the serving version. MODEL may also be
a file that tidemill export wrote; no node is needed then, and the rows must be a file.

Rows that the job's where condition excludes are left out. For the job's topic, only rows that the
version was not trained on count, unless --all is given. For a file all other rows count, because the
command cannot tell which of them were used in training. Windowed aggregates are computed along the
rows, starting from the topic's rows before them. A row that is in both counts once. Without FILE
or TOPIC, the job's topic is read.

A job with a label delay is measured at that delay: rows are left out until one delay after the
version's newest label, unless --all is given. If no row remains and V is not given, an older version
is measured, and named. If the job takes its label from another topic, rows that lack the label get
it from that topic or from --labels.

A model without a label is measured by its alerts at several budgets, and their commonest reasons.
--label names a column in which 0 marks a usual row; it adds AUC, precision and recall.

A model that recommends is measured by its log loss, hit rate and NDCG at 10, and the share of the
catalogue that it recommends, each beside that of recent popularity.

A graph with several outputs is measured by the one that the gate judges. --output names another,
which is measured against its own label, on the rows that have that label.

With --importance the command also prints each column's permutation importance: the increase in loss
when its values are shuffled among the rows. For the top columns it prints the mean prediction at
several values (partial dependence). Both use a random sample of at most 2,500 rows, fewer for
models with more than 280 columns. The extra requests take about a second for ten columns and half a
minute for 1,000.`,
		Example: `  tidemill evaluate churn last-month.csv
  tidemill evaluate churn last-month.csv --by country
  tidemill evaluate churn last-month.csv --importance
  tidemill evaluate fraud last-week.csv --precision 0.9 --share 0.001 --by amount
  tidemill evaluate fraud payments.csv --labels chargebacks.csv --share 0.01
  tidemill evaluate clicks last-week.csv --output bought
  tidemill evaluate churn@7 customers --json`,
		Args: argCountValidator(1, 2, "MODEL[@V]", "FILE|TOPIC"),
		RunE: func(cmd *cobra.Command, given []string) error {
			if _, _, err := parse.ModelVersionRef(given[0]); err != nil && !exported.ArgumentNamesFile(given[0]) {
				return err
			}
			if err := f.check(cmd); err != nil {
				return err
			}
			if len(given) > 1 {
				f.rows.Path = given[1]
			}
			f.rows.Model, f.rows.Stdin, f.rows.Console = given[0], a.in, a.console()
			e, err := predict.Evaluate(cmd.Context(), f.rows, f.Options)
			if err != nil {
				return err
			}
			return a.printResult(e, func(w io.Writer) { showEvaluation(w, e) })
		},
	}
	f.add(cmd)
	cmd.Flags().StringVar(&f.Output, "output", "", "for a graph with several outputs, the one to measure (default: the one that the gate judges)")
	cmd.Flags().BoolVar(&f.Importance, "importance", false, "also measure the permutation importance of each column")
	return cmd
}
