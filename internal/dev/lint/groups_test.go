package lint

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// groups lists the folders of internal from the bottom up. A package may import its own group and those before it.
var groups = []string{
	"text", "system", "rules", "compute", "net", "stream", "store", "input", "model", "job", "quality", "tasks", "node", "cli", "dev",
}

// upward lists the imports against that order, each with its reason.
var upward = []struct{ from, to, why string }{
	{"stream/source/kafka", "input/used", "a record is bad only if a column that the job uses cannot be read, and expressions name columns"},
	{"model/engines/native", "tasks/anomaly/detector", "every role compiles a model, so the driver must know each task's engine"},
	{"model/engines/native", "tasks/recommend/mixture", "as for the detector"},
	{"model/progress", "tasks/anomaly/detector", "the stored alerts name their causes by the detector's numbers"},
}

// rankOf returns the index of a folder's group, or -1.
func rankOf(dir string) int {
	group, _, _ := strings.Cut(strings.TrimPrefix(dir, "internal/"), "/")
	return slices.Index(groups, group)
}

// Imports point one way between the groups. Tests, and the packages that only support tests, are exempt.
func TestImportsPointDown(t *testing.T) {
	_, all := sources(t)
	needed := make([]bool, len(upward))
	for _, s := range all {
		if !under(s.dir, "internal") {
			continue
		}
		if rankOf(s.dir) < 0 {
			t.Errorf("%s is in no group: move it into one of %s", s.name, strings.Join(groups, ", "))
			continue
		}
		if s.test || strings.HasSuffix(s.dir, "test") && path.Base(s.dir) != "backtest" {
			continue
		}
		for _, p := range s.imports {
			dir, ok := local(p)
			if !ok || !under(dir, "internal") || rankOf(dir) <= rankOf(s.dir) {
				continue
			}
			at := slices.IndexFunc(upward, func(u struct{ from, to, why string }) bool {
				return s.dir == "internal/"+u.from && dir == "internal/"+u.to
			})
			if at < 0 {
				t.Errorf("%s imports %s, of a higher group: move what it needs down, or let the caller pass it in", s.name, dir)
				continue
			}
			needed[at] = true
		}
	}
	for i, u := range upward {
		if !needed[i] {
			t.Errorf("%s no longer imports %s: remove the exception", u.from, u.to)
		}
	}
}
