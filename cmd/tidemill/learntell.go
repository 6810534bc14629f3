package main

import (
	"cmp"
	"context"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/patherr"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/judge"
)

// learned is the JSON that learn prints. Served is the headline figure. The other figures are progressive: means over all rows, each
// predicted before it was learned. A figure without meaning for the label is null.
type learned struct {
	Model         string            `json:"model"`
	Rows          int64             `json:"rows"`
	Loss          float64           `json:"loss"`
	ConstantLoss  float64           `json:"constant_loss"`
	Accuracy      *float64          `json:"accuracy"`
	AUC           *float64          `json:"auc"`
	RelativeError *float64          `json:"relative_error"`
	ServedVersion int64             `json:"served_version"` // 0: none
	Decision      string            `json:"decision"`       // on the version that serves, or else on the newest; "" without any
	Reason        string            `json:"reason"`         // of the decision
	Columns       map[string]string `json:"columns"`        // name → what it was taken for
	Notes         []string          `json:"notes"`
	RowsPerSecond float64           `json:"rows_per_second"`
	Task          string            `json:"task"`    // what the label was taken for
	Classes       []string          `json:"classes"` // the label's values in the order of predictions; of two, the second one's probability is predicted

	Served *tidemill.ServedLoss `json:"served"` // null if the rows were too few to score a version
}

// tell prints what came of it.
func (l *learner) tell(ctx context.Context, c *cluster, st jobs.Status, speed float64) error {
	p := st.Progress
	r := learned{
		Model: st.Model, Rows: st.Examples - l.known, Loss: p.Loss, ConstantLoss: p.PriorLoss, ServedVersion: st.Champion, Served: st.Served,
		Columns: map[string]string{}, Notes: []string{}, RowsPerSecond: speed,
	}
	text, err := about(ctx, c, st.Job, c.jobs.Spec)
	if err != nil {
		return err
	}
	doc, err := spec.Parse([]byte(text), "the job")
	if err != nil {
		return err
	}
	task := cmp.Or(doc.Spec.Label.Type, tidemill.Binary)
	r.Task, r.Classes = task, classes(doc.Spec.Label)
	switch task {
	case tidemill.Regression:
		r.RelativeError = &p.NE
	case tidemill.Binary:
		r.AUC, r.Accuracy = &p.AUC, &p.Accuracy
	default:
		r.Accuracy = &p.Accuracy
	}
	if st.Choice != nil {
		for _, u := range st.Choice.Columns {
			r.Columns[u.Name] = u.As
		}
		r.Notes = append(r.Notes, st.Choice.Notes...)
	}
	r.Notes = append(r.Notes, l.notes...)
	if n := st.Bad.Counts[tidemill.Unlabelled]; n > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%s rows without a label were passed over", count(n)))
	}
	if st.BadRows > 0 {
		r.Notes = append(r.Notes, fmt.Sprintf("%s rows could not be used: tidemill job %s", count(st.BadRows), st.Job))
	}
	versions, err := c.versions(ctx, st.Model, true)
	if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
		return err
	}
	var judged *judge.VersionStatus
	for i := range versions {
		if v := &versions[i]; judged == nil || !judged.Serves || v.Serves {
			judged = v
		}
	}
	if judged != nil {
		r.Decision, r.Reason = judged.Decision, judged.Reason
		if last := &versions[len(versions)-1]; last != judged && last.Decision == tidemill.Held {
			l.notes = append(l.notes, fmt.Sprintf("version %d has learned all rows and does not serve: %s", last.Number, last.Reason))
			r.Notes = append(r.Notes, l.notes[len(l.notes)-1])
		}
	}
	file := ""
	if !l.bare {
		file = jobFileName(l.cfg.Files[0], st.Model)
		if werr := os.WriteFile(file, []byte(jobFileHead+text), 0o644); werr != nil {
			r.Notes = append(r.Notes, fmt.Sprintf("the job file could not be written: %v; tidemill job %s --yaml prints it", patherr.Cause(werr), st.Job))
			file = ""
		}
	}
	r.Reason = l.a.commands.in(r.Reason)
	for i := range r.Notes {
		r.Notes[i] = l.a.commands.in(r.Notes[i])
	}
	return l.a.result(r, func(w io.Writer) {
		showChoice(w, st.Choice)
		for _, n := range l.notes {
			fmt.Fprintf(w, "  note: %s\n", n)
		}
		l.figures(w, r, st, task)
		l.served(ctx, w, st, judged)
		if file != "" {
			fmt.Fprintf(w, "\nThe job, with every choice written out, is in %s\n", file)
		}
	})
}

// classes are the label's values in the order of predictions, where the job names them.
func classes(l tidemill.LabelSpec) []string {
	if len(l.Positive) > 0 && len(l.Negative) > 0 {
		return []string{l.Negative[0], l.Positive[0]}
	}
	return l.Classes
}

// figures writes the headline figure, and below it the progressive one.
func (l *learner) figures(w io.Writer, r learned, st jobs.Status, task string) {
	fmt.Fprintf(w, "\n%s: %s rows learned, %s a second\n", r.Model, count(r.Rows), count(int64(r.RowsPerSecond)))
	if r.Served != nil {
		fmt.Fprintf(w, "  served       %s\n", r.Served)
	}
	p := st.Progress
	fmt.Fprintf(w, "  progressive  loss %s, baseline %s (ratio %.3f), on all rows, each predicted just before it was learned\n", short(r.Loss), short(r.ConstantLoss), p.NE)
	if task != tidemill.Regression {
		fmt.Fprintf(w, "               accuracy %s; repeating the last label has %s\n", percent(p.Accuracy), percent(p.NoChangeAccuracy))
	}
	fmt.Fprintf(w, "\n%s\n", l.beside(r))
	if s := r.Served; s != nil && task == tidemill.Regression {
		fmt.Fprintf(w, "Predictions of %q are off by %s (root mean square), and the mean is off by %s.\n", l.job.label, short(math.Sqrt(2*modelLoss(s))), short(math.Sqrt(2*s.Baseline)))
	}
	fmt.Fprint(w, l.leakWarning(st.Choice))
}

// modelLoss returns the loss of a job's versions, whether they serve or not.
func modelLoss(s *tidemill.ServedLoss) float64 {
	if s.Of == tidemill.OfConstant {
		return s.VersionsLoss
	}
	return s.Loss
}

// leakWarning names columns that may have made a model look too good, and how to learn without them; "" where there are none.
func (l *learner) leakWarning(c *tidemill.Choice) string {
	if c == nil {
		return ""
	}
	var names []string
	most := 0.0
	for _, u := range c.Columns {
		if u.Tells > 0 {
			names, most = append(names, u.Name), max(most, u.Tells)
		}
	}
	if len(names) == 0 {
		return ""
	}
	var ignore strings.Builder
	w := csv.NewWriter(&ignore)
	_ = w.Write(append(slices.Clone(l.job.ignore), names...))
	w.Flush()
	verb := "tells"
	if len(names) > 1 {
		verb = "tell"
	}
	return fmt.Sprintf("But %s alone %s up to %.0f %% of the label. If that is known only once the label is, learn without it:\n  tidemill learn %s --label %s --ignore %s\n",
		strings.Join(names, ", "), verb, 100*most, l.files(), word(l.job.label), word(strings.TrimSuffix(ignore.String(), "\n")))
}

// files are the files as words of a shell.
func (l *learner) files() string {
	var words []string
	for _, f := range l.cfg.Files {
		words = append(words, word(f))
	}
	return strings.Join(words, " ")
}

// beside compares the model with the baseline in a sentence. It uses the progressive loss only if there is no headline figure.
func (l *learner) beside(r learned) string {
	const worth = 0.005 // less is no difference to speak of
	loss, baseline := r.Loss, r.ConstantLoss
	if s := r.Served; s != nil {
		loss, baseline = modelLoss(s), s.Baseline
	}
	switch gain := 1 - loss/baseline; {
	case !(r.ConstantLoss > 0 && baseline > 0):
		return "A constant makes no error here: there was one label only."
	case gain >= worth:
		return fmt.Sprintf("The model is better than a constant: its loss is %s smaller.", percent(gain))
	case r.Loss < 0.8*r.ConstantLoss: // the columns do predict the label of the next row
		return "The model is no better than a constant on later rows, although it is on the very next ones: the data change over time. A job that keeps learning may do better."
	case gain > -worth:
		return fmt.Sprintf("The model is as good as a constant and no better: the columns say little about %q, or the rows are too few.", l.job.label)
	default:
		return fmt.Sprintf("The model is worse than a constant, by %s of its loss: the columns say little about %q, or the rows are too few.", percent(-gain), l.job.label)
	}
}

func percent(x float64) string { return fmt.Sprintf("%.1f %%", 100*x) }

func short(x float64) string { return strconv.FormatFloat(x, 'g', 4, 64) }

// served says which version answers, on what evidence, and how to ask it; or what is missing for one.
func (l *learner) served(ctx context.Context, w io.Writer, st jobs.Status, v *judge.VersionStatus) {
	switch {
	case v == nil:
		fmt.Fprintf(w, "\nNo version was made: %s rows are too few for one.\n", count(st.Examples))
		return
	case !v.Serves:
		fmt.Fprintf(w, "\nNo version serves yet. Version %d is %s: %s\n", v.Number, v.Decision, v.Reason)
		if !strings.Contains(v.Reason, "tidemill promote") {
			fmt.Fprintf(w, "To serve it anyway: tidemill promote %s@%d\n", st.Model, v.Number)
		}
		return
	}
	fmt.Fprintf(w, "\nVersion %d serves: %s\n", v.Number, v.Reason)
	var rows [][]string
	for _, e := range v.Evidence {
		rows = append(rows, []string{"  " + e.Name, e.Status, e.Detail})
	}
	if len(rows) > 0 {
		table(w, "  CHECK STATUS FINDING", rows)
	}
	predict, curl, err := l.questions(ctx, st.Model)
	if err != nil {
		fmt.Fprintf(w, "\nIt cannot be asked yet: %v\n", err)
		return
	}
	if l.own && l.exit {
		fmt.Fprintf(w, "\nServe it and ask it:\n  tidemill start\n  %s\n", predict)
		return // the next node may have another address
	}
	fmt.Fprintf(w, "\nAsk it:\n  %s\n", predict)
	if curl != "" {
		fmt.Fprintf(w, "  %s\n", curl)
	}
}

// mostAsked is how many columns are written out in a question; a wider table is asked about by its file.
const mostAsked = 40

// questions returns lines for a shell that ask the served model about a row of the table. curl is "" where nothing answers
// over HTTP.
func (l *learner) questions(ctx context.Context, model string) (predict, curl string, err error) {
	addr, err := l.peer.serving()
	if err != nil {
		return "", "", err
	}
	conn, err := l.peer.dial(addr)
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	inputs, err := whileNotReady(ctx, readyTimeout, func() ([]oipclient.Input, error) { return oipclient.New(conn).Inputs(ctx, model, "") })
	if err != nil {
		return "", "", err
	}
	row := l.table.Example()
	var fields []string
	type tensor struct {
		Name     string `json:"name"`
		Datatype string `json:"datatype"`
		Shape    []int  `json:"shape"`
		Data     []any  `json:"data"`
	}
	var tensors []tensor
	for _, in := range inputs {
		v, ok := row[in.Name]
		if !ok || in.List {
			continue
		}
		fields = append(fields, in.Name+"="+v)
		if datatype, x, ok := jsonValue(in.Datatype, v); ok {
			tensors = append(tensors, tensor{in.Name, datatype, []int{1}, []any{x}})
		}
	}
	predict = fmt.Sprintf("tidemill predict %s --file %s", model, word(l.cfg.Files[0]))
	if len(fields) == len(inputs) && len(fields) <= mostAsked {
		var b strings.Builder
		cw := csv.NewWriter(&b)
		_ = cw.Write(fields)
		cw.Flush()
		if line := strings.TrimSuffix(b.String(), "\n"); !strings.Contains(line, "\n") {
			predict = fmt.Sprintf("tidemill predict %s --row %s", model, word(line))
		}
	}
	info, err := l.peer.info()
	if err != nil || len(tensors) != len(inputs) || len(tensors) > mostAsked || info.ID != "" && info.HTTP == "" {
		return predict, "", nil
	}
	http := info.HTTP
	if http == "" {
		http = node.DefaultHTTP
	}
	body, err := json.Marshal(map[string]any{"inputs": tensors})
	if err != nil {
		return predict, "", nil
	}
	return predict, fmt.Sprintf("%s/v2/models/%s/infer -d %s", l.peer.curl(http), model, quoted(string(body))), nil
}

// jsonValue is a value written as text, as the protocol's JSON has it, and the datatype to send it as.
func jsonValue(datatype, v string) (as string, x any, ok bool) {
	switch datatype {
	case "BYTES":
		return datatype, v, true
	case "BOOL":
		b, err := strconv.ParseBool(v)
		return datatype, b, err == nil
	case "FP64", "FP32", "FP16":
		x, err := strconv.ParseFloat(v, 64)
		return datatype, x, err == nil
	}
	if n, err := strconv.ParseInt(v, 10, 64); err == nil {
		return datatype, n, true
	}
	// As a number a time would need the unit of the topic's column.
	_, err := tidemill.ParseTime(v)
	return "BYTES", v, err == nil
}
