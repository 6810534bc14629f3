package process

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
)

// Metrics are a process's metrics at one moment.
type Metrics []MetricSample

// MetricSample is one value of a metric. Labels is the text between the braces.
type MetricSample struct {
	Name, Labels string
	Value        float64
}

// Label returns the value of a label, or "" if the sample has no such label. Values that contain commas or quotes are
// truncated.
func (s MetricSample) Label(name string) string {
	for part := range strings.SplitSeq(s.Labels, ",") {
		if k, v, _ := strings.Cut(part, "="); k == name {
			return strings.Trim(v, `"`)
		}
	}
	return ""
}

// Scrape reads the metrics at a URL.
func Scrape(ctx context.Context, url string) (Metrics, error) {
	return ScrapeWithClient(ctx, http.DefaultClient, url)
}

// ScrapeWithClient is like Scrape, but uses the given client, such as one with a TLS certificate.
func ScrapeWithClient(ctx context.Context, client *http.Client, url string) (Metrics, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept-Encoding", "identity") // on one machine, compression costs more than it saves
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("metrics: %s", resp.Status)
	}
	return ParseMetrics(resp.Body)
}

// ParseMetrics parses metrics in the Prometheus text format.
func ParseMetrics(r io.Reader) (Metrics, error) {
	var out Metrics
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		text := strings.TrimSpace(lines.Text())
		if text == "" || text[0] == '#' {
			continue
		}
		var s MetricSample
		rest := ""
		if open := strings.IndexByte(text, '{'); open >= 0 {
			end := strings.LastIndexByte(text, '}')
			if end < open {
				return nil, fmt.Errorf("metrics: %q has no closing brace", text)
			}
			s.Name, s.Labels, rest = text[:open], text[open+1:end], text[end+1:]
		} else {
			s.Name, rest, _ = strings.Cut(text, " ")
		}
		// A timestamp may follow the value.
		fields := strings.Fields(rest)
		if len(fields) == 0 {
			return nil, fmt.Errorf("metrics: %q has no value", text)
		}
		var err error
		if s.Value, err = strconv.ParseFloat(fields[0], 64); err != nil {
			return nil, fmt.Errorf("metrics: %q: %w", text, err)
		}
		out = append(out, s)
	}
	return out, lines.Err()
}

// Sum returns the sum of the samples with the given name that have all the given labels, such as `job="x"`.
func (m Metrics) Sum(name string, labels ...string) float64 {
	sum := 0.0
next:
	for _, s := range m {
		if s.Name != name {
			continue
		}
		for _, l := range labels {
			if !strings.Contains(","+s.Labels+",", ","+l+",") {
				continue next
			}
		}
		sum += s.Value
	}
	return sum
}
