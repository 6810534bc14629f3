package page

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/net/tensor"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/tasks/forecast"
	"github.com/tidemill/tidemill/serving"
)

const (
	// seriesTTL is how long the list of a model's series is searched before its topic is read again.
	seriesTTL = 30 * time.Second
	// heldChampion names the serving version without its live updates.
	heldChampion = "hold:"
	// maxSearchBytes bounds the work of a search.
	maxSearchBytes = 400
)

// serveSeries responds with the charts of the series whose keys match ?find=. The response is empty if the model has no
// series.
func (p *Page) serveSeries(w http.ResponseWriter, r *http.Request) {
	model, typed := r.PathValue("model"), r.FormValue("find")
	if err := snapshot.CheckName("model", model); err != nil {
		writeUnavailable(w, err)
		return
	}
	if len(typed) > maxSearchBytes {
		writeError(w, http.StatusBadRequest, "the text to find is too long")
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), evaluationTimeout)
	defer cancel()
	served, cannotPredict := p.describeForViewer(r, model)
	s, err := p.readSpec(ctx, model, served.Version)
	if err != nil {
		writeUnavailable(w, err)
		return
	}
	if s == nil || !task.Horizon.In(s) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		return
	}
	if p.cfg.Sees(r).hidesRows(s.Stream.Topic) {
		writeError(w, http.StatusForbidden, rowsAreHidden)
		return
	}
	recent, err := p.recentSeries(ctx, s, served)
	if err != nil {
		writeUnavailable(w, err)
		return
	}

	summary, figures := recent.Search(typed, func(rows arrow.RecordBatch, outputs []string) ([][]float64, error) {
		if cannotPredict != nil {
			return nil, cannotPredict
		}
		values, err := p.predict(r.Context(), served, rows, outputs)
		if err != nil {
			return nil, errors.New(errorText(err))
		}
		return values, nil
	}, p.evaluatedTracks(r, model))
	writeChartsHTML(w, r, noteParagraphHTML(summary), figures)
}

// evaluatedTracks returns the tracks of a model's last evaluation. The browser sets ?evaluated= once it has that evaluation, so
// that the first chart of a series does not wait for it.
func (p *Page) evaluatedTracks(r *http.Request, model string) []evalmetrics.SeriesForecasts {
	if r.FormValue("evaluated") != "true" {
		return nil
	}
	if e := p.evaluations.forModel(model).lastValueEvenIfExpired(); e != nil {
		return e.Diagnostics.Tracks
	}
	return nil
}

// describeForViewer describes the serving version. If the viewer cannot get predictions here, it returns an empty
// description and the reason.
func (p *Page) describeForViewer(r *http.Request, model string) (*serving.Description, error) {
	if p.cfg.Serving == nil {
		return &serving.Description{}, errors.New("this node does not serve predictions")
	}
	if !p.cfg.Sees(r).Predictions {
		return &serving.Description{}, errors.New("you may not request predictions")
	}
	d, err := p.cfg.Serving.Consult(r.Context(), model, "")
	if err != nil {
		return &serving.Description{}, errors.New(errorText(err))
	}
	return d, nil
}

// readSpec returns the spec of a version, or of the newest one if number is 0. It returns nil if the model has no version.
func (p *Page) readSpec(ctx context.Context, model string, number int64) (*tidemill.Spec, error) {
	if number == 0 {
		numbers, err := registry.ListVersions(ctx, p.cfg.Store, model)
		if err != nil || len(numbers) == 0 {
			return nil, err
		}
		number = numbers[len(numbers)-1]
	}
	m, err := snapshot.ReadVersionManifest(ctx, p.cfg.Store, model, number)
	if err != nil {
		return nil, err
	}
	return &m.Spec, nil
}

// recentSeries returns the series in a job's topic, with the inputs of the served version.
func (p *Page) recentSeries(ctx context.Context, s *tidemill.Spec, served *serving.Description) (*forecast.Recent, error) {
	o := forecast.RecentOptions{Labels: true}
	for _, f := range served.Inputs {
		o.Inputs = append(o.Inputs, f.Name)
	}
	return p.series.forModel(s.Model).get(strings.Join(o.Inputs, ","), seriesTTL, func() (*forecast.Recent, error) {
		ctx, cancel := detachContext(ctx, evaluationTimeout)
		defer cancel()
		topic, err := follow.Open(ctx, p.cfg.Stream, s)
		if err != nil {
			return nil, err
		}
		defer topic.Topic.Close()
		return forecast.ReadRecent(ctx, topic, s, o)
	})
}

// predict implements forecast.Predictor. The server checks the rights of the viewer, whose credentials are in ctx.
func (p *Page) predict(ctx context.Context, served *serving.Description, rows arrow.RecordBatch, outputs []string) ([][]float64, error) {
	values := make([][]float64, 1+len(outputs))
	for from := int64(0); from < rows.NumRows(); from += int64(served.MaxRows) {
		part := rows.NewSlice(from, min(from+int64(served.MaxRows), rows.NumRows()))
		inputs, err := encodeInputs(part)
		part.Release()
		if err != nil {
			return nil, err
		}
		a, err := p.cfg.Serving.Call(serving.AsTrial(ctx), &serving.Call{Protocol: "page", Model: served.Model, Version: heldChampion, Inputs: inputs, Made: slices.Clone(outputs)})
		if err != nil {
			return nil, err
		}
		for _, x := range a.Values {
			values[0] = append(values[0], a.Offset+float64(x))
		}
		for k := range outputs {
			if values[k+1], err = appendNumbers(values[k+1], &a.Made[k], a.Rows); err != nil {
				return nil, err
			}
		}
	}
	return values, nil
}

func encodeInputs(rows arrow.RecordBatch) (inputs []serving.Input, err error) {
	for k, f := range rows.Schema().Fields() {
		in := serving.Input{Name: f.Name, Shape: []int64{rows.NumRows()}, Nulls: tensor.FormatNullPositions(rows.Column(k))}
		if in.Datatype, in.Raw, err = tensor.EncodeColumnWithField(f, rows.Column(k)); err != nil {
			return nil, err
		}
		inputs = append(inputs, in)
	}
	return inputs, nil
}

// appendNumbers appends the n values of an output. A missing value is NaN.
func appendNumbers(dst []float64, output *serving.Made, n int) ([]float64, error) {
	col, err := tensor.Decode(output.Datatype, output.Raw, output.Nulls, n)
	if err != nil {
		return nil, err
	}
	defer col.Release()
	for i := range n {
		value := math.NaN()
		if numbers, ok := col.(*array.Float64); ok && col.IsValid(i) {
			value = numbers.Value(i)
		}
		dst = append(dst, value)
	}
	return dst, nil
}
