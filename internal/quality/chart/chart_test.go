package chart

import (
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/attribution"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
)

// model returns a history with the given number of versions, 1,000 rows and one minute apart.
func model(versions int) *history.Model {
	m := &history.Model{Judged: history.Judged{Model: "m", Label: history.Label{Column: "<b>bought</b>", Type: tidemill.Binary, Positive: `"yes" & no`}}}
	for n := int64(1); n <= int64(versions); n++ {
		at := 1_800_000_000_000 + 60_000*n
		m.Versions = append(m.Versions, history.Version{Number: n, Examples: 1000 * n, Made: at, Watermark: at - 5000, Missed: n % 7})
		m.Served = append(m.Served, history.Served{At: 1000 * at, Losses: history.Losses{Version: n, Rows: 1000, Loss: 0.2 + 0.1*math.Sin(float64(n)), Constant: 0.69}})
	}
	for n := int64(1); n <= 60; n++ {
		m.Learned.Windows = append(m.Learned.Windows, progress.Window{Until: n * int64(versions) * 1000 / 60, Loss: 0.3, Constant: 0.68})
	}
	m.Learned.Calibration = []progress.Bin{{From: 0, To: 0.1, Rows: 30, Mean: 0.05, True: 0.1}, {From: 0.9, To: 1, Rows: 10, Mean: 0.95, True: 0.75}}
	last := m.Versions[versions-1]
	m.Changes = []history.Change{{Seq: 4, At: last.Made - 100_000, Why: "it was better"}}
	m.Now = history.Now{At: last.Made + 1000, Examples: last.Examples + 123, Behind: 4567, Live: &history.Losses{Version: last.Number, Rows: 900, Loss: 0.2345, Constant: 0.7}}
	return m
}

// Each figure's caption and last table row show the current values. User-supplied names are escaped, and the SVG is well formed.
func TestFigures(t *testing.T) {
	m := model(200)
	figures := QualityFigures(m, nil, time.UTC)
	var said []string
	for _, f := range figures {
		said = append(said, f.ID+": "+cmp.Or(f.Headline, f.Says)+" | "+strings.Join(f.Rows[len(f.Rows)-1], ", "))
	}
	want := []string{
		"loss: Served: log loss 0.2345, baseline 0.7, on the newest 900 rows. | 200,123, 15 Jan 2027 11:20:00 UTC, 15 Jan 2027 11:19:55 UTC, 200, 0.234, 0.3, 0.7",
		`calibration: How often <b>bought</b> was "yes" & no, by progressive validation on the newest rows. Calibration error 8.75 %. | 0.9 to 1, 10, 0.95, 0.75`,
		"lag: Rows waiting to be trained on when each version became ready. Now: 4,567. | 200,123, 15 Jan 2027 11:20:01 UTC, 4,567",
		"age: Age of the newest trained event when each version was created. Latest: 5 s. | 200,000, 15 Jan 2027 11:20:00 UTC, 5 s",
	}
	if got := strings.Join(said, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
	for _, width := range []float64{300, 700, 1100} {
		page := FigureGridHTML(figures, width)
		if len(page) > 90_000 {
			t.Errorf("%d bytes for a width of %g", len(page), width)
		}
		if strings.Contains(page, "<b>bought") || strings.Contains(page, "NaN") || strings.Contains(page, "Inf") || strings.Contains(page, "style=") {
			t.Errorf("at width %g the markup has unescaped text, an invalid number or an inline style: %.300s", width, page)
		}
		for _, svg := range regexp.MustCompile(`(?s)<svg.*?</svg>`).FindAllString(page, -1) {
			d := xml.NewDecoder(strings.NewReader(svg))
			for {
				_, err := d.Token()
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					t.Fatalf("%v in %s", err, svg)
				}
			}
		}
	}
}

// A model with a short or partial history gets only the charts that it has data for.
func TestFiguresOfShortHistories(t *testing.T) {
	one := model(1)
	one.Served, one.Now, one.Learned, one.Label.Type = nil, history.Now{}, progress.Curve{}, tidemill.Regression
	numbers := model(3)
	numbers.Label = history.Label{Column: "rent", Type: tidemill.Regression}
	numbers.Now.Live.Loss, numbers.Learned.Calibration = 72, nil
	drifts := model(3)
	drifts.Now.Drift = []history.Drift{{Column: "<i>", What: "column <i> is missing in 40 % of the rows, before in 1 %"}, {What: "the loss has risen"}}
	for name, c := range map[string]struct {
		m    *history.Model
		want string
	}{
		"nothing": {&history.Model{}, ""},
		"one":     {one, "lag age "},
		"learned": {&history.Model{Learned: progress.Curve{Windows: []progress.Window{{Until: 40, Loss: 0.5, Constant: 0.6}}}}, "loss "},
		"numbers": {numbers, "loss lag age "},
		"drifts":  {drifts, "loss calibration lag age drift "},
	} {
		figures, got := QualityFigures(c.m, nil, time.UTC), ""
		for _, f := range figures {
			got += f.ID + " "
		}
		if page := FigureGridHTML(figures, 500); got != c.want || strings.Contains(page, "NaN") || strings.Contains(page, "Inf") {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
	if page := FigureGridHTML(QualityFigures(drifts, nil, time.UTC), 500); !strings.Contains(page, "<dt>&lt;i&gt;</dt><dd>column &lt;i&gt; is missing in 40 %") || !strings.Contains(page, "<dt>predictions</dt>") {
		t.Error("the drift alarms are not listed")
	}
	if got := QualityFigures(numbers, nil, time.UTC)[0].Headline; got != "Served: RMSE 12, baseline 1.183, on the newest 900 rows." {
		t.Error(got)
	}
}

func TestTicks(t *testing.T) {
	for _, c := range []struct {
		span float64
		n    int
		want float64
	}{{10, 5, 2}, {11, 5, 5}, {0.7, 4, 0.2}, {45_312, 3, 20_000}, {0, 5, 1}, {math.Inf(1), 5, 1}} {
		if got := tickStep(c.span, c.n); math.Abs(got-c.want) > 1e-12 {
			t.Errorf("%g in %d: %g, want %g", c.span, c.n, got, c.want)
		}
	}
	for v, want := range map[float64]string{0: "0", 0.23456: "0.235", 12: "12", 1234567: "1,234,567", -0.5: "-0.5", 0.00001: "0.00001", 1e-12: "1e-12", 999.6: "1000"} {
		if got := Number(v); got != want {
			t.Errorf("%g is written %s, want %s", v, got, want)
		}
	}
	if got := fmt.Sprint(Span(0.25), Span(90), Span(125), Span(7200), Span(200_000)); got != "250 ms90 s2.08 min2 h2.31 d" {
		t.Error(got)
	}
}

// A report has no scripts and no external resources, and escapes all user-supplied text.
func TestReport(t *testing.T) {
	const evil = `<script src="https://example.com/x.js">alert(1)</script>' onload="x`
	m := model(30)
	m.Model, m.Label.Positive, m.Label.Column = evil, evil, evil
	half := 0.5
	r := Report{Model: m, Serves: "Version 30 serves", Zone: time.UTC, Evaluation: &VersionMetrics{
		Of: evil, Version: 30, By: evil,
		Result: evalmetrics.Result{
			Rows: 40, LogLoss: &half, AUC: &half, Precision: &half, Labels: []string{"not " + evil, evil}, Confusion: [][]float64{{1, 2}, {3, 4}},
			Calibration: []evalmetrics.Bin{{From: 0, To: 0.1, Rows: 40, Mean: 0.05, True: 0.07}},
		},
		Slices:     []evalmetrics.GroupMetrics{{Value: evil, Result: evalmetrics.Result{Rows: 3}}},
		Importance: &attribution.Importance{Loss: "log_loss", Value: 0.5, Rows: 40, Columns: []attribution.Column{{Name: evil, Importance: 0.2, Spread: 0.1}, {Name: "none", Importance: -0.01}}},
	}}
	var b strings.Builder
	if err := r.WriteHTML(&b); err != nil {
		t.Fatal(err)
	}
	page := b.String()
	for _, bad := range []string{"<script", `onload="`, "url(", "@import", "href", " src=\"", "NaN"} {
		if strings.Contains(page, bad) {
			t.Errorf("the report has %q", bad)
		}
	}
	for _, want := range []string{"log loss 0.2345, baseline 0.7, on the newest 900 rows", "Column importance", "By &lt;script", "<td>0.5</td>", "Calibration error 2 %"} {
		if !strings.Contains(page, want) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if n := strings.Count(page, "baseline 0.7"); n != 1 {
		t.Errorf("the report states the baseline %d times", n)
	}
}

// Only a page with many series has the script that searches them, and its policy allows no other.
func TestSearchAmongManySeries(t *testing.T) {
	for n, want := range map[int]bool{maxChoicesWithoutSearch: false, maxChoicesWithoutSearch + 1: true} {
		var b strings.Builder
		p := Page{Figures: slices.Repeat([]Figure{{Choice: "store a"}}, n)}
		if err := p.WriteHTML(&b); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(b.String(), "<script>") != want || strings.Contains(b.String(), "script-src 'sha256-") != want {
			t.Errorf("a page with %d series has a script: want %t", n, want)
		}
	}
}
