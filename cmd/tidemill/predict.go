package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/predict"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/source/file/parquet"
)

func newPredictCommand(a *app) *cobra.Command {
	var (
		r      predict.Options
		output string
		next   int
	)
	cmd := &cobra.Command{
		Use:   "predict MODEL[@V]",
		Short: "Request predictions for rows from flags, a file or standard input",
		Long: `Send rows to a serving node and print each prediction with the version that made it.

Rows have the same columns as the topic; columns that the model does not use are ignored. They are
read from --row, --file or standard input (csv with a header, unless --format says otherwise).

V is a version number, previous, or a version label; the default is the serving version. If the node
requires a token, set $TIDEMILL_TOKEN.

MODEL may also be a file that tidemill export wrote. No node is needed then. If that model has
windows, give the aggregates as columns, or use --replay.

One stored version answers all rows of a file, without live updates, and V may be any version whose
files are retained. Rows from --row or standard input go to the model as it serves at that moment.

Each row is an independent request. Its windowed aggregates cover the topic as it was at the row's
time, and not the other rows of the input. With --replay they are computed along the input instead,
starting from the topic's rows before it, as tidemill evaluate does. A model with anomalies then also
counts each row before it scores the next, as its job does.

For a model that forecasts series, --next makes the rows: the next steps of each series that has a
recent label in the topic. They get the 80 % interval, unless --quantiles names others. If the model
reads planned columns, such as a price, --file gives them by key and time.

A graph with several outputs adds a column for each.

A model that recommends takes the user, or a history of items, newest first. The optional columns
(top), (exclude), (among) and (repeats) restrict its answer. With an item, the prediction is that
item's probability. In csv, a list is written in JSON, or as its only element.`,
		Example: `  tidemill predict fraud --row card=c0441,shop=s03,country=home,amount=80
  tidemill predict clicks --file new.csv --json
  tidemill predict clicks --file new.csv --output scored.parquet
  tidemill predict fraud --file yesterday.csv --replay
  tidemill predict sales --file next-week.csv --quantiles 0.1,0.9
  tidemill predict sales --next 7 --file prices.csv
  tidemill predict plays --row '{"user": "u7", "(top)": 5, "(exclude)": ["i3", "i8"]}'
  tidemill predict plays --row 'history=i31,(repeats)=false'
  tail -n 5 events.jsonl | tidemill predict clicks@7 --format jsonl`,
		Args: argCountValidator(1, 1, "MODEL[@V]"),
		RunE: func(cmd *cobra.Command, given []string) error {
			r.Model, r.Stdin, r.Console = given[0], a.in, a.console()
			if cmd.Flags().Changed("next") {
				return a.predictNext(cmd.Context(), r, next, output)
			}
			return a.predict(cmd.Context(), r, output)
		},
	}
	addTargetNodeFlags(cmd, &r.Target)
	addStreamFlags(cmd, &r.Target, &r.StreamURL)
	addPredictRequestFlags(cmd, &r)
	addTextLayoutFlags(cmd, &r.Read)
	cmd.Flags().StringVar(&output, "output", "", "write the rows with their predictions to this table instead: .csv, .parquet or .arrow")
	cmd.Flags().BoolVar(&r.Replay, "replay", false, "compute windowed aggregates along the rows, so that each row counts the earlier ones")
	addLabelsFlag(cmd, &r.Labels)
	cmd.Flags().IntVar(&next, "next", 0, "forecast this many next steps of each live series; --file then has the planned columns")
	addQuantilesFlag(cmd, &r.Quantiles, "for a regression, also return these quantiles of the label, such as 0.1,0.9")
	cmd.Flags().BoolVar(&r.Stale, "stale", false, "answer rows beyond a forecast's horizon, and mark them as stale")
	_ = cmd.MarkFlagFilename("output", "csv", "parquet", "arrow")
	cmd.ValidArgsFunction = jobNameCompleter(&r.Target)
	return cmd
}

// addQuantilesFlag adds the flag that lists the levels of quantiles.
func addQuantilesFlag(cmd *cobra.Command, levels *[]float64, usage string) {
	cmd.Flags().Float64SliceVar(levels, "quantiles", nil, usage)
	cmd.Flags().Lookup("quantiles").DefValue = "" // otherwise the help would show [] as the default
}

// addLabelsFlag adds the flag that names the labels of a label join.
func addLabelsFlag(cmd *cobra.Command, labels *string) {
	cmd.Flags().StringVar(labels, "labels", "", "file or topic with the labels of a label join (default: the topic in the statement)")
}

// addPredictRequestFlags adds the flags that select a serving node and the rows to send to it.
func addPredictRequestFlags(cmd *cobra.Command, r *predict.Options) {
	fl := cmd.Flags()
	fl.StringVar(&r.Serving, "serving", "", "gRPC address of a serving node, HOST:PORT (default: that of the node in --data-dir, else "+node.DefaultGRPC+")")
	fl.StringArrayVar(&r.Rows, "row", nil, "a row, COLUMN=VALUE,… or a JSON object (repeatable; quote values with commas as in csv)")
	fl.StringVar(&r.Path, "file", "", "file with rows; - is the standard input")
	addJoinFlag(cmd, &r.Join, joinTopicHelp)
	fl.StringVar(&r.Format, "format", "", formatHelp)
	setFlagHelpGroup(cmd, inputGroup, "format")
	setFlagHelpGroup(cmd, serverGroup, "serving")
}

// predict prints the predictions of the rows, or writes them to the table output if that is not empty.
func (a *app) predict(ctx context.Context, o predict.Options, output string) error {
	if output != "" {
		r, err := predict.Write(ctx, o, output, parquet.NewWriter)
		if err != nil {
			return err
		}
		return a.printWrittenPredictions(r)
	}
	if a.json {
		return predict.Run(ctx, o, func(p predict.Prediction) error { return a.printJSON(p) })
	}
	// Print the header only with the first prediction, so that an error does not appear below an empty table.
	begun := false
	err := predict.Run(ctx, o, func(p predict.Prediction) error {
		if p.Request != "" {
			printPredictedLists(a.out, p, begun)
			begun = true
			return nil
		}
		if !begun {
			printPredictionLine(a.out, "PREDICTION", "VERSION", p.Named, func(n predict.NamedOutputValue) string { return strings.ToUpper(n.Name) })
		}
		begun = true
		printPredictionLine(a.out, p.Text, fmt.Sprint(p.Version), p.Named, func(n predict.NamedOutputValue) string { return n.Text })
		return nil
	})
	if err == nil && !begun {
		printPredictionLine(a.out, "PREDICTION", "VERSION", nil, nil)
	}
	return err
}

// predictNext prints the forecasts of the next n steps, or writes them to the table output if that is not empty.
func (a *app) predictNext(ctx context.Context, o predict.Options, n int, output string) error {
	steps, err := predict.Next(ctx, o, n)
	switch {
	case err != nil:
		return err
	case output != "":
		r, err := steps.Write(output, parquet.NewWriter)
		if err != nil {
			return err
		}
		return a.printWrittenPredictions(r)
	case a.json:
		return steps.ForEachJSON(func(object json.RawMessage) error { return a.printJSON(object) })
	}
	steps.Print(a.out)
	return nil
}

func (a *app) printWrittenPredictions(r predict.WrittenTableSummary) error {
	return a.printResult(r, func(w io.Writer) {
		fmt.Fprintf(w, "%s: %s rows with their predictions\n", r.Output, display.Count(r.Rows))
	})
}

// printPredictionLine prints one line of the table of predictions. The columns have fixed widths, because rows are printed as they arrive.
func printPredictionLine(w io.Writer, prediction, version string, named []predict.NamedOutputValue, cell func(predict.NamedOutputValue) string) {
	line := fmt.Sprintf("%-10s  ", prediction)
	sentence := ""
	for _, n := range named {
		if n.Sentence {
			sentence = cell(n)
			continue
		}
		line += fmt.Sprintf("%-*s  ", max(10, len(n.Name)), cell(n))
	}
	line += fmt.Sprintf("%-7s  %s", version, sentence)
	fmt.Fprintln(w, strings.TrimRight(line, " "))
}

// printPredictedLists prints a prediction whose named outputs are lists, as a table with a line for each element.
func printPredictedLists(w io.Writer, p predict.Prediction, followsAnother bool) {
	if followsAnother {
		fmt.Fprintln(w)
	}
	title := fmt.Sprintf("%s: prediction %s, version %d", p.Request, p.Text, p.Version)
	var header []string
	var lines [][]string
	for _, n := range p.Named {
		if n.Elements == nil {
			title += ", " + n.Name + " " + n.Text
			continue
		}
		header = append(header, strings.ToUpper(n.Name))
		for k, text := range n.Elements {
			if k == len(lines) {
				lines = append(lines, nil)
			}
			lines[k] = append(lines[k], text)
		}
	}
	fmt.Fprintln(w, title)
	if len(lines) == 0 {
		fmt.Fprintln(w, "no", strings.ToLower(header[0]))
		return
	}
	display.PrintTable(w, header, lines)
}
