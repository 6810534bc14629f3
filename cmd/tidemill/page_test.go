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

// playwrightVersion is the npm package that drives the installed Chromium. It includes no browser of its own.
const playwrightVersion = "playwright-core@1.56.1"

// browser returns the paths of Node.js, of a directory with playwright-core, and of Chromium.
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

// screenshotDir returns the directory that TIDEMILL_SCREENSHOTS names, or a temporary one.
func screenshotDir(t *testing.T) string {
	if dir := os.Getenv("TIDEMILL_SCREENSHOTS"); dir != "" {
		return dir
	}
	return t.TempDir()
}

// runBrowser runs a script of testdata/clients against a node's page, and decodes each line of its output into result.
func runBrowser(t *testing.T, n *liveNode, result any, script string, args ...string) {
	t.Helper()
	runBrowserAt(t, n.Info().HTTP, result, script, args...)
}

// runBrowserAt is like runBrowser, for the node with an HTTP address.
func runBrowserAt(t *testing.T, address string, result any, script string, args ...string) {
	t.Helper()
	node, modules, chromium := browser(t)
	args = append([]string{filepath.Join("testdata", "clients", script), modules, chromium, "http://" + address + "/", screenshotDir(t)}, args...)
	out, err := pipe(t, nil, node, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for line := range bytes.Lines(out) {
		if err := json.Unmarshal(line, result); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
	}
}

// testPage checks in a real browser that the overview and a model's page work by keyboard, with a screen reader, in dark mode and on a phone.
func testPage(t *testing.T, n *liveNode, model string) {
	var saw struct {
		Keyboard struct{ First, Kept, Result, Version string }
		Reader   struct {
			Headings []string
			Versions []string // the row headings of the table of versions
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
	runBrowser(t, n, &saw, "page.mjs", model)
	k := saw.Keyboard
	if k.Kept != "typed" || !strings.Contains(k.Result, "answered by version") || !strings.Contains(k.Version, ", serving") {
		t.Errorf("by keyboard: %+v", k)
	}
	if saw.Reader.Unnamed > 0 || len(saw.Reader.Headings) < 3 || len(saw.Reader.Versions) == 0 || saw.Reader.Region != model {
		t.Errorf("for a screen reader: %+v", saw.Reader)
	}
	for name, c := range map[string]float64{"light": saw.Contrast.Light.Ratio, "dark": saw.Contrast.Dark.Ratio} {
		if c < 4.5 {
			t.Errorf("%s: the lowest contrast is %.1f: %+v", name, c, saw.Contrast)
		}
	}
	if saw.Contrast.Back == "rgb(246, 247, 249)" {
		t.Error("dark mode shows the light theme")
	}
	if saw.Phone.Wide > 320 {
		t.Errorf("on a phone of 320 pixels the page is %d wide", saw.Phone.Wide)
	}
	if len(saw.Problems) > 0 {
		t.Errorf("browser errors: %q", saw.Problems)
	}
}
