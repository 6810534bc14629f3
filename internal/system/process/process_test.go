package process

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// A JSON line that reports a startup error is not mistaken for the ready message.
func TestReady(t *testing.T) {
	sh, err := exec.LookPath("sh")
	if err != nil {
		t.Skip("there is no shell to run")
	}
	for line, want := range map[string]string{
		`{"id":"a"}`:                "",
		`{"error":"port 1 in use"}`: "node did not start: port 1 in use",
		`ready`:                     `node printed an invalid ready message "ready"`,
		``:                          "node ended before it was ready",
	} {
		command := "exit 1"
		if line != "" {
			command = "echo '" + line + "'"
		}
		p, err := Start("node", nil, sh, "-c", command)
		if err != nil {
			t.Fatal(err)
		}
		var info struct{ ID string }
		err = p.Ready(t.Context(), &info)
		<-p.Done()
		switch {
		case want == "" && (err != nil || info.ID != "a"):
			t.Errorf("%s: %+v, %v", line, info, err)
		case want != "" && (err == nil || !strings.HasPrefix(err.Error(), want)):
			t.Errorf("%s: %v", line, err)
		case strings.Contains(want, "start") && !errors.Is(err, tidemill.ErrUnavailable):
			t.Errorf("%s: %v is not %v", line, err, tidemill.ErrUnavailable)
		}
	}
}
