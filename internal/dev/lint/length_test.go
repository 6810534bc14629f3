package lint

import (
	"path"
	"strings"
	"testing"
)

// The manual stays short. Words are counted as wc -w counts them.
func TestManualIsShort(t *testing.T) {
	const guideLimit, docsLimit = 33_000, 118_000
	var guide, docs int
	for _, name := range pages(t) {
		words := len(strings.Fields(string(text(t, name))))
		if name == "README.md" || name == "python/README.md" || path.Dir(name) == "docs/guide" {
			guide += words
		}
		if strings.HasPrefix(name, "docs/") {
			docs += words
		}
	}
	if guide == 0 || guide >= guideLimit {
		t.Errorf("the README, the guide and Python's page have %d words, and must stay under %d", guide, guideLimit)
	}
	if docs == 0 || docs >= docsLimit {
		t.Errorf("docs/ has %d words, and must stay under %d", docs, docsLimit)
	}
}
