package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/system/retry"
)

// site is a data directory with the program that runs commands on it.
type site struct {
	t       *testing.T
	dir     string
	program string
}

func (s *site) data() string { return filepath.Join(s.dir, "data") }

func (s *site) write(name, text string) string {
	name = filepath.Join(s.dir, name)
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		s.t.Fatal(err)
	}
	return name
}

// try runs a command and returns the first object that it prints.
func (s *site) try(args ...string) (answer map[string]any, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command(s.program, append(args, "--data-dir", s.data(), "--json")...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err == nil {
		err = json.NewDecoder(bytes.NewReader(out)).Decode(&answer)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w: %s", s.program, strings.Join(args, " "), err, &stderr)
	}
	return answer, nil
}

func (s *site) run(args ...string) map[string]any {
	s.t.Helper()
	answer, err := s.try(args...)
	if err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// await repeats a command until its JSON output contains all the wanted members.
func (s *site) await(want map[string]any, args ...string) {
	s.t.Helper()
	s.until(func() error {
		got, err := s.try(args...)
		if where := differs(want, got, modelTolerance); err == nil && where != "" {
			err = fmt.Errorf("%s %v: answer%s\n%v", s.program, args, where, got)
		}
		return err
	})
}

func (s *site) until(check func() error) {
	s.t.Helper()
	for end := time.Now().Add(time.Minute); ; retry.Sleep(s.t.Context(), 200*time.Millisecond) {
		if err := check(); err == nil {
			return
		} else if time.Now().After(end) {
			s.t.Fatal(err)
		}
	}
}
