package driver

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// Each code has the name that cuda.h gives it. Each code for which cuda.h requires a new process is classified as
// ErrLost.
func TestCodesMatchTheHeader(t *testing.T) {
	toolkit := os.Getenv("TIDEMILL_TEST_CUDA")
	if toolkit == "" {
		t.Skip("TIDEMILL_TEST_CUDA names no CUDA toolkit; bash .ci/run cuda installs one")
	}
	header, err := os.ReadFile(filepath.Join(toolkit, "include", "cuda.h"))
	if err != nil {
		t.Fatal(err)
	}
	_, enum, _ := strings.Cut(string(header), "enum cudaError_enum")
	enum, _, _ = strings.Cut(enum, "} CUresult")
	names := map[int]string{}
	for _, m := range regexp.MustCompile(`(?s)(.*?)CUDA_ERROR_(\w+) += (\d+)`).FindAllStringSubmatch(enum, -1) {
		code, _ := strconv.Atoi(m[3])
		names[code] = m[2]
		if strings.Contains(m[1], "relaunched") && codes[code].kind != ErrLost {
			t.Errorf("%s (%d) needs a new process, but its kind is %v", m[2], code, codes[code].kind)
		}
	}
	for code, c := range codes {
		if names[code] != c.name {
			t.Errorf("code %d is %s here and %q in cuda.h", code, c.name, names[code])
		}
	}
}
