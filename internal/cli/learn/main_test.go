package learn

import (
	"testing"

	"github.com/tidemill/tidemill/internal/testrun"
)

func TestMain(m *testing.M) {
	testrun.Prepare()
	m.Run()
}
