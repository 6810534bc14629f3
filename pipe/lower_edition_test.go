package pipe

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A pipe that continues another keeps that pipe's edition, so submit refuses the functions that the edition lacks.
func TestContinuedPipeRefusesNewerFunctions(t *testing.T) {
	w := newWorld(t)
	w.fill(1, 10)
	w.submit("INSERT INTO copy WITH (rules = 4, train.until_end = TRUE) SELECT CAST(n AS VARCHAR) AS s FROM m")
	p, _ := w.join("a")
	w.reach(p, "copy", tidemill.JobFinished)
	order := &wire.PipeOrder{SQL: []byte("INSERT INTO copy SELECT regexp_extract(CAST(n AS VARCHAR), '1') AS s FROM m")}
	if _, _, err := p.Submit(t.Context(), order, nameIsFree); err == nil || !strings.Contains(err.Error(), "continues one with rules: 4") {
		t.Errorf("got %v", err)
	}
}
