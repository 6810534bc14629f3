package lint

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Every released platform has a tag for its Python wheel. Without one, a cross-built wheel would get the tag of the
// build machine.
func TestWheelsHaveTags(t *testing.T) {
	read := func(name string) string {
		b, err := os.ReadFile(at(name))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	platforms := regexp.MustCompile(`(?m)^PLATFORMS := (.+)$`).FindStringSubmatch(read("Makefile"))
	if platforms == nil {
		t.Fatal("the Makefile names no PLATFORMS")
	}
	tags := read("python/hatch_build.py")
	for _, p := range strings.Fields(platforms[1]) {
		if !strings.Contains(tags, `"`+p+`": "`) {
			t.Errorf("python/hatch_build.py has no tag for %s in TAGS", p)
		}
	}
}
