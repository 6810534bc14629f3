package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// playwrightVersion drives a Chromium that is installed already; it brings none.
const playwrightVersion = "playwright-core@1.56.1"

// browser returns Node.js, a folder with playwright-core, and Chromium.
func browser(t *testing.T) (node, modules, chromium string) {
	t.Helper()
	node, err := exec.LookPath("node")
	if err != nil {
		missing(t, "node is not installed")
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if chromium, err = exec.LookPath(name); err == nil {
			break
		}
	}
	if err != nil {
		missing(t, "Chromium is not installed")
	}
	modules = toolsDir(t, "playwright", playwrightVersion)
	if err := install(t, modules, func(ctx context.Context, dir string) error {
		cmd := exec.CommandContext(ctx, "npm", "install", "--prefix", dir, "--no-audit", "--no-fund", playwrightVersion)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("npm install: %w: %s", err, tail(out))
		}
		return nil
	}); err != nil {
		missing(t, "playwright-core cannot be installed: %v", err)
	}
	return node, modules, chromium
}

// testPage uses the page in a real browser. With TIDEMILL_SCREENSHOTS its pictures are kept in that folder.
func testPage(t *testing.T, n *liveNode, model string) {
	node, modules, chromium := browser(t)
	shots := os.Getenv("TIDEMILL_SCREENSHOTS")
	if shots == "" {
		shots = t.TempDir()
	}
	out, err := pipe(t, nil, node, filepath.Join("testdata", "clients", "page.mjs"), modules, chromium, "http://"+n.Info().HTTP+"/", shots)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	var saw struct {
		Keyboard struct{ First, Kept, Result, Version string }
		Reader   struct {
			Headings []string
			Unnamed  int
			Region   string
		}
		Contrast struct {
			Light, Dark struct {
				Ratio float64
				Text  string
			}
			Back string
		}
		Phone    struct{ Wide int }
		Problems []string
	}
	for line := range bytes.Lines(out) {
		if err := json.Unmarshal(line, &saw); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
	}
	k := saw.Keyboard
	if k.Kept != "typed" || !strings.Contains(k.Result, "answered by version") || !strings.Contains(k.Version, ", serving") {
		t.Errorf("by keyboard: %+v", k)
	}
	if saw.Reader.Unnamed > 0 || len(saw.Reader.Headings) < 4 || saw.Reader.Region != "model-"+model {
		t.Errorf("for a screen reader: %+v", saw.Reader)
	}
	for name, c := range map[string]float64{"light": saw.Contrast.Light.Ratio, "dark": saw.Contrast.Dark.Ratio} {
		if c < 4.5 {
			t.Errorf("%s: the least contrast is %.1f: %+v", name, c, saw.Contrast)
		}
	}
	if saw.Contrast.Back == "rgb(246, 247, 248)" {
		t.Error("who prefers the dark gets the light page")
	}
	if saw.Phone.Wide > 320 {
		t.Errorf("on a phone of 320 pixels the page is %d wide", saw.Phone.Wide)
	}
	if len(saw.Problems) > 0 {
		t.Errorf("the browser complains: %q", saw.Problems)
	}
}
