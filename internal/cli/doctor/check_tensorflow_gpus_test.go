package doctor

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

func TestTensorFlowGPUFindings(t *testing.T) {
	one := []string{"T4"}
	missing := tidemill.Invalid("a library is missing", "install it")
	for _, c := range []struct {
		gpus         tensorflow.GPUReport
		wanted, used bool
		pattern      string
	}{
		{tensorflow.GPUReport{Err: missing}, false, false, `^$`},
		{tensorflow.GPUReport{Err: missing}, true, false, `^fail: a library is missing \(install it\)\n$`},
		{tensorflow.GPUReport{Names: one, Err: missing}, false, false, `^warn: the GPU T4 is unused.*missing \(install it\)\n$`},
		{tensorflow.GPUReport{Names: one}, false, false, `^warn: the GPU T4 is unused.*--device cuda\)\n$`},
		{tensorflow.GPUReport{Names: one}, false, true, `^ok: .*T4 \(\)\n$`},
		{tensorflow.GPUReport{Names: one, Compiler: missing}, true, true, `^ok: .*\nwarn: a library is missing \(install it\)\n$`},
		{tensorflow.GPUReport{Names: []string{"T4", "L4"}}, false, true, `^ok: .*\nwarn: .*: L4 \(.*CUDA_VISIBLE_DEVICES\)\n$`},
	} {
		got := ""
		for _, f := range tensorFlowGPUFindings(c.gpus, c.wanted, c.used) {
			got += fmt.Sprintf("%s: %s (%s)\n", f.Status, f.Detail, f.Remedy)
		}
		if !regexp.MustCompile(c.pattern).MatchString(got) {
			t.Errorf("%+v:\n%s", c, got)
		}
	}
}
