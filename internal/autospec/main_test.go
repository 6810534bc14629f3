package autospec_test

import (
	"testing"

	"github.com/tidemill/tidemill/internal/testrun"
)

func TestMain(m *testing.M) {
	testrun.Prepare()
	m.Run()
}
