package produce

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/stream/source/mem"
)

// A container's log that has grown adds only its new rows, also if its first lines were stored with their prefixes.
func TestContainerLogGrows(t *testing.T) {
	const prefix = "2026-05-14T10:02:03.123456789Z stderr F "
	for _, c := range []struct {
		record       string
		keepPrefixes bool
		rows         int64 // number of rows that the record gives
	}{
		{prefix + "ERROR failed\n" + prefix + "\tat Main\n", false, 1},
		{prefix + "ERROR failed\n" + prefix + "\tat Main\n", true, 2},
		{prefix + `{"msg":"up"}` + "\n", false, 1},
		{prefix + `{"msg":"up"}` + "\n", true, 1},
		{`web-1  | 192.0.2.1 - - [14/May/2026:10:02:03 +0000] "GET / HTTP/1.1" 200 1` + "\n", true, 1},
	} {
		s := mem.New(mem.Config{})
		for n := 1; n <= 3; n++ {
			cfg := Config{Topic: "t", Files: []string{write(t, "0.log", strings.Repeat(c.record, 2*n))}}
			cfg.Read.KeepPrefixes = c.keepPrefixes && n == 1
			res, err := Run(t.Context(), s, cfg)
			if err != nil || res.Rows != 2*c.rows || res.Skipped != int64(n-1)*2*c.rows {
				t.Errorf("%+v, run %d: %+v, %v", c, n, res, err)
			}
		}
		s.Close()
	}
}
