package page

import (
	"context"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/chart"
	"github.com/tidemill/tidemill/internal/history"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/jobs"
)

// freshCharts is how often a model's history is asked for while somebody looks.
const freshCharts = 10 * time.Second

// Widths in pixels that charts are drawn for.
const (
	leastWidth = 240
	mostWidth  = 1600
)

// freshMatters is for how long it is kept what columns are worth: that takes a second to find out.
const freshMatters = 10 * time.Minute

// matters answers with what each column is worth to a model. Only who asks for it has it measured.
func (p *Page) matters(w http.ResponseWriter, r *http.Request) {
	model := r.PathValue("model")
	m, err := p.history(r.Context(), model)
	if err != nil {
		fail(w, http.StatusServiceUnavailable, said(err))
		return
	}
	found, err := kept(p, p.worth, model).get("", freshMatters, func() (history.Matters, error) {
		return ask[history.Matters](r.Context(), p.cfg.Command, history.VerbMatters, map[string]string{"model": model})
	})
	if errors.Is(err, tidemill.ErrNotFound) || errors.Is(err, tidemill.ErrInvalid) { // too few rows, or it is no such model
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = fmt.Fprintf(w, "<p>Not measured: %s.</p>", html.EscapeString(said(err))) // whoever has gone needs no answer
		return
	}
	if err != nil {
		fail(w, http.StatusServiceUnavailable, said(err))
		return
	}
	var figures []chart.Figure
	if f := chart.Importance(found.Importance, m.Label); f != nil {
		f.Says += fmt.Sprintf(" Measured with version %d, on rows that it was not trained on.", found.Version)
		figures = append(figures, *f)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	_, _ = io.WriteString(w, chart.HTML(figures, widthOf(r))) // whoever has gone needs no answer
}

// kept returns the memo of a model.
func kept[T any](p *Page, all map[string]*memo[T], model string) *memo[T] {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := all[model]
	if m == nil {
		if len(all) > mostStories { // names that were asked for, and models that nobody looks at any more
			clear(all)
		}
		m = &memo[T]{}
		all[model] = m
	}
	return m
}

// widthOf is how wide the place is that charts are for.
func widthOf(r *http.Request) float64 {
	width, err := strconv.Atoi(r.FormValue("width"))
	if err != nil {
		width = 800
	}
	return float64(min(max(width, leastWidth), mostWidth))
}

// charts answers with the charts of a model, for a place of ?width= pixels and times that are ?offset= minutes ahead of UTC.
func (p *Page) charts(w http.ResponseWriter, r *http.Request) {
	model := r.PathValue("model")
	offset, _ := strconv.Atoi(r.FormValue("offset")) // "": UTC
	m, err := p.history(r.Context(), model)
	if err != nil {
		fail(w, http.StatusServiceUnavailable, said(err))
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", policy)
	zone := time.FixedZone("", 60*min(max(offset, -14*60), 14*60))
	_, _ = io.WriteString(w, chart.HTML(chart.Figures(m, zone), widthOf(r))) // whoever has gone needs no answer
}

// history returns how a model has done. What is known of it is kept, so that only news is asked for.
func (p *Page) history(ctx context.Context, model string) (*history.Model, error) {
	if err := snapshot.CheckName("model", model); err != nil {
		return nil, err
	}
	list, err := p.all(ctx)
	if err != nil {
		return nil, err
	}
	var job *jobs.Status
	for _, j := range list {
		if j.Model == model && j.Pipe == nil {
			job = &j
			break
		}
	}
	m := kept(p, p.stories, model)
	return m.get("", freshCharts, func() (*history.Model, error) {
		var known *history.Judged
		if m.v != nil {
			known = &m.v.Judged
		}
		return tell(ctx, p.cfg.Command, model, job, known)
	})
}

// mostStories bounds the memory for them: some 50 kB each.
const mostStories = 100

func tell(ctx context.Context, c history.Asker, model string, job *jobs.Status, known *history.Judged) (*history.Model, error) {
	// Others wait for the same answer: it does not end with the one who asked.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	judged, err := history.Ask(ctx, c, model, known)
	if err != nil {
		return nil, err
	}
	m := &history.Model{Judged: *judged, Now: history.Now{At: time.Now().UnixMilli()}}
	if job == nil {
		return m, nil
	}
	m.Now = jobs.Now(job)
	m.Learned, err = history.AskLearned(ctx, c, job.Job)
	return m, err
}
