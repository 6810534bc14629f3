package learn

import (
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/zone"
)

// maxExampleColumns is the maximum number of columns in an example request. For a wider table the example uses --file.
const maxExampleColumns = 40

// exampleCommands returns shell commands that request a prediction for a row of the table. curlLine is empty if the row cannot be
// sent over HTTP.
func (l *learnRun) exampleCommands(ctx context.Context, model string) (predict, curlLine string, err error) {
	addr, err := l.Target.ServingAddress()
	if err != nil {
		return "", "", err
	}
	conn, err := l.Target.Dial(addr)
	if err != nil {
		return "", "", err
	}
	defer conn.Close()
	about, err := retry.WhileNotReady(ctx, connect.ReadyTimeout, func() (oipclient.ModelMetadata, error) { return oipclient.New(conn).Describe(ctx, model, "") })
	if err != nil {
		return "", "", err
	}
	inputs, row := about.Wants, l.table.SampleValuePerColumn()
	if about.HasHorizon() && about.Time != "" { // without a time the request would be for the present, which may be beyond the horizon
		datatype, at := l.spellTime(about.Watermark, row[about.Time])
		inputs, row[about.Time] = append(inputs, oipclient.Input{Name: about.Time, Datatype: datatype}), at
	}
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
		if datatype, x, ok := toOIPValueAndDatatype(in.Datatype, v); ok {
			tensors = append(tensors, tensor{in.Name, datatype, []int{1}, []any{x}})
		}
	}
	predict = fmt.Sprintf("tidemill predict %s --file %s", model, display.ShellQuoteIfNeeded(l.Table.Files[0]))
	if len(fields) == len(inputs) && len(fields) <= maxExampleColumns {
		var b strings.Builder
		cw := csv.NewWriter(&b)
		_ = cw.Write(fields)
		cw.Flush()
		if line := strings.TrimSuffix(b.String(), "\n"); !strings.Contains(line, "\n") {
			predict = fmt.Sprintf("tidemill predict %s --row %s", model, display.ShellQuoteIfNeeded(line))
		}
	}
	info, err := l.Target.Info()
	if err != nil || len(tensors) != len(inputs) || len(tensors) > maxExampleColumns || info.ID != "" && info.HTTP == "" {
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
	return predict, fmt.Sprintf("%s/v2/models/%s/infer -d %s", curlCommandPrefix(&l.Target, http), model, display.ShellQuote(string(body))), nil
}

// spellTime returns the time that follows the watermark by the label delay, in the form of a sample from the time column.
func (l *learnRun) spellTime(watermark int64, sample string) (datatype, text string) {
	clock, _ := zone.New(l.Job.Zone) // the flag has been checked
	at := clock.AddMillis(watermark, l.Job.Delay.Time.Milliseconds())
	local := time.UnixMicro(clock.ToWallClock(1000 * at)).UTC()
	n, err := strconv.ParseInt(sample, 10, 64)
	switch _, isDigits := zone.ParseDigits(n); {
	case isDigits:
		return "INT64", local.Format("20060102150405"[:len(strconv.FormatInt(n, 10))])
	case err == nil:
		return "INT64", strconv.FormatInt(at/1000, 10)
	case local.Equal(local.Truncate(24 * time.Hour)):
		return "BYTES", local.Format(time.DateOnly)
	}
	return "BYTES", time.UnixMilli(at).UTC().Format(time.RFC3339)
}

// toOIPValueAndDatatype converts a value from text to its JSON form in the Open Inference Protocol, and returns the datatype to send it
// as.
func toOIPValueAndDatatype(datatype, v string) (as string, x any, ok bool) {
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
	// Send a time as text, because a number would need the unit of the topic's column.
	_, err := tidemill.ParseTime(v)
	return "BYTES", v, err == nil
}

// curlCommandPrefix returns the start of a curl command for url, with the target's TLS files.
func curlCommandPrefix(p *connect.Target, url string) string {
	if !p.Security.TLS() {
		return "curl http://" + url
	}
	line := "curl"
	for _, f := range []struct{ flag, file string }{{"cacert", p.Security.CA}, {"cert", p.Security.Cert}, {"key", p.Security.Key}} {
		if f.file != "" {
			line += " --" + f.flag + " " + display.ShellQuoteIfNeeded(f.file)
		}
	}
	return line + " https://" + url
}

// ExampleCommands holds shell commands that request a prediction for a row of the table.
type ExampleCommands struct {
	Predict string
	Curl    string // empty if the row cannot be sent over HTTP
	Err     error  // set instead of the commands if the model does not answer yet
}
