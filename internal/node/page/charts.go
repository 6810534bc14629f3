package page

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/chart"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/tasks"
	"github.com/tidemill/tidemill/internal/text/timetext"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/control"
)

// historyTTL is how long a model's history and its measurements are cached, unless its epoch changes.
const historyTTL = 10 * time.Second

// evaluationTimeout is slightly above the judge's own limit, and below the browser's.
const evaluationTimeout = 12 * time.Second

// Limits of the width, in pixels, that charts are drawn for.
const (
	minWidth = 240
	maxWidth = 1600
)

// serveQualityCharts responds with the charts of a model's history. ?range= is "all" or a
// duration such as 6h, and selects the charts over time. Without it, the response also has the calibration and the drift alarms.
func (p *Page) serveQualityCharts(w http.ResponseWriter, r *http.Request) {
	var since time.Time
	timeRange := r.FormValue("range")
	if timeRange != "" && timeRange != "all" {
		d, err := timetext.ParseDuration(timeRange)
		if err != nil || d <= 0 {
			writeError(w, http.StatusBadRequest, `range must be "all" or a positive duration, such as 6h`)
			return
		}
		since = time.Now().Add(-d)
	}
	m, err := p.qualityCharts(r.Context(), r.PathValue("model"))
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	zone := viewerZone(r)
	if timeRange == "" {
		writeChartsHTML(w, r, "", chart.QualityFigures(m, tasks.HistoryCharts(m), zone))
		return
	}
	figures, note := chart.FiguresOverTime(m, tasks.HistoryCharts(m), zone, since), ""
	switch {
	case len(figures) > 0:
	case since.IsZero():
		note = emptyStateHTML("This model has no training history.")
	default:
		note = emptyStateHTML("No version was trained in this time range.")
	}
	writeChartsHTML(w, r, note, figures)
}

// viewerZone returns the zone of ?offset=, the viewer's distance from UTC in minutes. The default is UTC.
func viewerZone(r *http.Request) *time.Location {
	minutes, _ := strconv.Atoi(r.FormValue("offset"))
	if minutes == 0 {
		return time.UTC
	}
	seconds := 60 * min(max(minutes, -14*60), 14*60)
	return time.FixedZone(fmt.Sprintf("GMT%+g", float64(seconds)/3600), seconds)
}

// serveDrift responds with the reference and recent distributions of each drifting column.
func (p *Page) serveDrift(w http.ResponseWriter, r *http.Request) {
	model := r.PathValue("model")
	if err := snapshot.CheckName("model", model); err != nil {
		writeUnavailable(w, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), fetchTimeout)
	defer cancel()
	judging, err := p.cfg.Judging(ctx, model)
	switch {
	case err != nil:
		writeUnavailable(w, err)
	case judging == nil || len(judging.Distributions) == 0:
		writeChartsHTML(w, r, emptyStateHTML("No distributions are available yet. They appear when the drift detector has seen enough rows."), nil)
	case len(judging.Distributions) < len(judging.Drift):
		note := fmt.Sprintf("The first %d of %d drifting columns.", len(judging.Distributions), len(judging.Drift))
		writeChartsHTML(w, r, noteParagraphHTML(note), chart.DriftFigures(judging.Distributions))
	default:
		writeChartsHTML(w, r, "", chart.DriftFigures(judging.Distributions))
	}
}

// serveEvaluationCurves responds with the curves of the served predictions, or of a recent version on rows that it was not trained on. If
// there are none, the response gives the reason, and the calibration from training. ?threshold= is measured beside the round ones.
func (p *Page) serveEvaluationCurves(w http.ResponseWriter, r *http.Request) {
	model := r.PathValue("model")
	m, err := p.qualityCharts(r.Context(), model)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	if own := tasks.HistoryCharts(m); own != nil {
		advice := "To measure the model with labels, run: tidemill evaluate " + model + " FILE --label COLUMN"
		if figures := own.Recent(m); figures != nil {
			writeChartsHTML(w, r, noteParagraphHTML(advice), figures)
		} else {
			writeChartsHTML(w, r, emptyStateHTML("There are no alerts yet. "+advice), nil)
		}
		return
	}
	e, err := p.evaluations.forModel(model).get(p.epochOf(model), historyTTL, func() (*history.Evaluation, error) {
		p.evaluating.Lock()
		defer p.evaluating.Unlock()
		ctx, cancel := detachContext(r.Context(), evaluationTimeout)
		defer cancel()
		return p.cfg.History.Curves(ctx, model)
	})
	if reason := whyModelNotMeasurable(err); reason != "" {
		if errors.Is(err, tidemill.ErrNotFound) {
			reason = cmp.Or(chart.WhyNoServedCurves(m), reason)
		}
		var figures []chart.Figure
		if f := chart.TrainingCalibrationFigure(m); f != nil {
			figures = append(figures, *f)
		}
		writeChartsHTML(w, r, emptyStateHTML(reason+" To evaluate the model on a file, run: tidemill evaluate "+model+" FILE"), figures)
		return
	}
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	note := noteParagraphHTML(chart.DescribeEvaluation(model, e, m.Now.Served, viewerZone(r)))
	thresholds, err := parseThreshold(r.FormValue("threshold"))
	if err != nil {
		note += emptyStateHTML(err.Error())
	}
	diagnostics := e.Diagnostics
	diagnostics.Tracks = nil // serveSeries draws those that the viewer asks for
	writeChartsHTML(w, r, note, slices.Concat(tasks.EvaluationCharts(e.Label.Column, &diagnostics, nil), chart.EvaluationFigures(e), chart.ThresholdFigures(e, thresholds)))
}

// parseThreshold reads a probability as people type it: 0.35, 0,35 or 35 %. It returns none for an empty text.
func parseThreshold(typed string) ([]float64, error) {
	number, isPercent := strings.CutSuffix(strings.TrimSpace(typed), "%")
	number = strings.Replace(strings.TrimSpace(number), ",", ".", 1)
	if isPercent {
		number += "e-2"
	} else if number == "" {
		return nil, nil
	}
	x, err := strconv.ParseFloat(number, 64)
	if err != nil || !(x > 0 && x <= 1) {
		return nil, fmt.Errorf("%q is no threshold: type a probability above 0 and at most 1, such as 0.35 or 35 %%", typed)
	}
	return []float64{x}, nil
}

// serveImportance responds with the permutation importance of a model's columns. It is measured only on request.
func (p *Page) serveImportance(w http.ResponseWriter, r *http.Request) {
	model := r.PathValue("model")
	m, err := p.qualityCharts(r.Context(), model)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	measured, err := p.importance.forModel(model).get(p.epochOf(model), historyTTL, func() (*history.Matters, error) {
		ctx, cancel := detachContext(r.Context(), evaluationTimeout)
		defer cancel()
		return p.cfg.History.Matters(ctx, model)
	})
	if reason := whyModelNotMeasurable(err); reason != "" {
		writeChartsHTML(w, r, emptyStateHTML(reason), nil)
		return
	}
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	var figures []chart.Figure
	if f := chart.ImportanceFigure(measured.Importance, m.Label); f != nil {
		f.Says += fmt.Sprintf(" Measured %s with version %d, on rows that it was not trained on, as by: tidemill evaluate %s@%[2]d --importance.",
			chart.FormatTime(viewerZone(r), measured.At), measured.Version, model)
		figures = append(figures, *f)
	}
	writeChartsHTML(w, r, "", figures)
}

// whyModelNotMeasurable returns a sentence if err means that the model or its rows are unsuitable for a measurement, and otherwise "".
func whyModelNotMeasurable(err error) string {
	switch {
	case errors.Is(err, tidemill.ErrNotFound):
		return "Not measured: the topic has too few rows that came after a version's training, and after its label delay."
	case errors.Is(err, tidemill.ErrInvalid):
		return "Not measured: " + errorText(err) + "."
	}
	return ""
}

func noteParagraphHTML(text string) string {
	return `<p class="note">` + html.EscapeString(text) + "</p>"
}
func emptyStateHTML(text string) string {
	return `<p class="empty">` + html.EscapeString(text) + "</p>"
}

// writeChartsHTML responds with an HTML fragment: note, which is HTML, followed by the figures at ?width= pixels.
func writeChartsHTML(w http.ResponseWriter, r *http.Request, note string, figures []chart.Figure) {
	width, err := strconv.Atoi(r.FormValue("width"))
	if err != nil {
		width = 800
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	_, _ = io.WriteString(w, note+chart.FigureGridHTML(figures, float64(min(max(width, minWidth), maxWidth)))) // fails only if the client has gone
}

// epochOf returns Model.Epoch, from the last list of jobs.
func (p *Page) epochOf(model string) string {
	all := p.jobs.lastValueEvenIfExpired()
	if at := slices.IndexFunc(all, func(j jobs.Status) bool { return j.Model == model && j.Pipe == nil }); at >= 0 {
		return epochOfJob(&all[at])
	}
	return ""
}

// qualityCharts returns a model's history. The previous result is kept, so that only newer entries are fetched.
func (p *Page) qualityCharts(ctx context.Context, model string) (*history.Model, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	all, err := p.jobStatuses(ctx)
	if err != nil {
		return nil, err
	}
	var job *jobs.Status
	if i := slices.IndexFunc(all, func(j jobs.Status) bool { return j.Model == model && j.Pipe == nil }); i >= 0 {
		job = &all[i]
	}
	c := p.histories.forModel(model)
	return c.get(p.epochOf(model), historyTTL, func() (*history.Model, error) {
		var known *history.Judged
		if c.value != nil {
			known = &c.value.Judged
		}
		return fetchQualityChartData(ctx, p.cfg.History, model, job, known)
	})
}

// fetchQualityChartData fetches the entries of a model's history that are newer than those in the argument known, and adds the
// job's current state. Both job and known may be nil.
func fetchQualityChartData(ctx context.Context, c history.Service, model string, job *jobs.Status, known *history.Judged) (*history.Model, error) {
	ctx, cancel := detachContext(ctx, fetchTimeout)
	defer cancel()
	judged, err := history.FetchGateRecords(ctx, c, model, known)
	if err != nil {
		return nil, err
	}
	m := &history.Model{Judged: *judged, Now: history.Now{At: time.Now().UnixMilli()}}
	if job == nil {
		return m, nil
	}
	m.Now = control.Now(job)
	m.Learned, err = history.FetchLearningCurve(ctx, c, job.Job)
	return m, err
}
