// Package overlay builds variants of the product for tests, without modifying the tree. A variant is a list of exact
// replacements in the source, which the go command applies with its flag -overlay.
package overlay

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// An Edit replaces the only occurrence of Old in File, whose path is relative to the module.
type Edit struct{ File, Old, New string }

// Apply returns the contents of the files that the edits change, keyed by their path in the module.
func Apply(root string, edits []Edit) (map[string]string, error) {
	out := map[string]string{}
	for _, e := range edits {
		text, ok := out[e.File]
		if !ok {
			data, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(e.File)))
			if err != nil {
				return nil, err
			}
			text = string(data)
		}
		if k := strings.Count(text, e.Old); k != 1 {
			return nil, fmt.Errorf("in %s this text occurs %d times, but must occur exactly once; update the table:\n%s", e.File, k, e.Old)
		}
		out[e.File] = strings.Replace(text, e.Old, e.New, 1)
	}
	return out, nil
}

// Write writes the edited files into dir, and returns the value for the flag -overlay.
func Write(root, dir string, edits []Edit) (string, error) {
	sources, err := Apply(root, edits)
	if err != nil {
		return "", err
	}
	replace := map[string]string{}
	for i, file := range slices.Sorted(maps.Keys(sources)) {
		path := filepath.Join(dir, fmt.Sprintf("%d.go", i))
		if err := os.WriteFile(path, []byte(sources[file]), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(root, filepath.FromSlash(file))] = path
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	list := filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, data, 0o600)
}

// ModuleRoot returns the directory that contains the module's go.mod.
func ModuleRoot() (string, error) {
	out, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOMOD: %w", err)
	}
	mod := strings.TrimSpace(string(out))
	if mod == "" || mod == os.DevNull {
		return "", errors.New("run it inside the module")
	}
	return filepath.Dir(mod), nil
}
