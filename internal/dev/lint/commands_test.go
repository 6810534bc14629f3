package lint

import (
	"bytes"
	"testing"
)

// commandDir is the folder of the program. It declares flags and prints; package internal/cli and its subpackages do the work.
const commandDir = "cmd/tidemill"

func TestCommandFilesAreShort(t *testing.T) {
	const maxLines = 250
	_, all := sources(t)
	found := false
	for _, s := range all {
		if s.dir != commandDir {
			continue
		}
		found = true
		if n := bytes.Count(text(t, s.name), []byte("\n")); n > maxLines {
			t.Errorf("%s has %d lines, and the limit is %d: move logic to a package under internal/cli", s.name, n, maxLines)
		}
	}
	if !found {
		t.Errorf("%s has no Go files: update the rule", commandDir)
	}
}

func TestCommandsImportNoEngineOrStoreDriver(t *testing.T) {
	forbidden := []string{
		module + "/internal/compute/engine", module + "/internal/input/feature", "gocloud.dev",
		module + "/internal/store/snapshot/fileblob", module + "/internal/store/snapshot/cloudblob", module + "/internal/store/snapshot/remoteblob",
	}
	_, all := sources(t)
	for _, s := range all {
		for _, p := range s.imports {
			if s.dir == commandDir && p != "gocloud.dev/blob" && underAny(p, forbidden) {
				t.Errorf("%s imports %s: move the code that needs it to a package under internal/cli", s.name, p)
			}
		}
	}
}
