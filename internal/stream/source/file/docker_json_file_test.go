package file

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func dockerLine(stream, text string) string {
	return fmt.Sprintf(`{"log":%q,"stream":%q,"time":%q}`+"\n", text, stream, strings.TrimSpace(podTime))
}

// A log has the same rows in Docker's records, also if each line is split and the streams alternate.
func TestDockerJSONFile(t *testing.T) {
	for format, text := range bareLogs {
		want, err := readLog(t, "x.log", text+text, Options{})
		if err != nil {
			t.Fatal(err)
		}
		var records string
		for line := range strings.Lines(text) {
			half := len(line) / 2
			records += dockerLine("stdout", line[:half]) + dockerLine("stderr", line[:half]) + dockerLine("stdout", line[half:]) + dockerLine("stderr", line[half:])
		}
		for name, named := range map[string]Format{"0f3a-json.log": "", "0f3a.json": "", "-": JSONL, "x": format} {
			if got, err := readLog(t, name, records, Options{Format: named}); err != nil || !slices.Equal(got.rows, want.rows) || got.bad != nil {
				t.Errorf("%s in %s: %q, bad lines %v, %v; want %q", format, name, got.rows, got.bad, err, want.rows)
			}
		}
	}
}

func TestDockerRecordsLoseNothing(t *testing.T) {
	record := dockerLine("stdout", "up\n")
	for _, c := range []struct {
		name, text, want string
		opts             Options
	}{
		{name: "labels", text: strings.Replace(record, `"time"`, `"attrs":{"tag":"web"},"time"`, 1), want: podStored + `||up|{"tag":"web"}`},
		{name: "another member", text: strings.Replace(record, `}`, `,"n":1}`, 1), want: "up\n|stdout|" + podStored + "|1"},
		{name: "a shipper's records", text: dockerLine("stdout", "up"), want: "up|stdout|" + podStored},
		{name: "a job that reads log", text: record, opts: Options{Names: []string{"log"}}, want: "up\n|stdout|" + podStored},
	} {
		if got, err := readLog(t, "x.log", c.text, c.opts); err != nil || !slices.Equal(got.rows, []string{c.want}) {
			t.Errorf("%s: %q, %v; want %q", c.name, got.rows, err, c.want)
		}
	}
}
