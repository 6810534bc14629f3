package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

// releases has the commit of each release, oldest first.
var releases = []string{"003b3d8", "fa0ba31", "abc007f", "32a3f23", "0303431", "9552c59", "d24762f", "85f9f36"}

func lastRelease() string { return releases[len(releases)-1] }

// releaseFile returns the path of a file in a release's test data. testdata/releases/README.md describes the files.
func releaseFile(commit, name string) string {
	return filepath.Join("testdata", "releases", commit, name)
}

func fileExists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// releasesWith returns the releases whose test data have a file of that name.
func releasesWith(name string) []string {
	return slices.DeleteFunc(slices.Clone(releases), func(commit string) bool { return !fileExists(releaseFile(commit, name)) })
}

// This program opens the data directories, backups and exported models of all releases, and gives the same answers.
func TestEarlierReleases(t *testing.T) {
	for _, commit := range releasesWith("node.txt") {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			files := unpackRelease(t, commit, "data")
			if fileExists(filepath.Join(files, "models")) {
				t.Run("exports", func(t *testing.T) {
					r := &transcriptReplayer{t: t, commit: commit, unpacked: files, dataDir: filepath.Join(files, "unused")}
					r.replay("exports.txt")
				})
			}
			continueDirectoryAndBackup(t, commit, files, ".", "node.txt")
		})
	}
}

// The versions, exports and pipes of each release keep the meaning that later releases have changed.
func TestCasesOfEarlierReleases(t *testing.T) {
	for _, commit := range releases {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			continueDirectoryAndBackup(t, commit, unpackRelease(t, commit, "cases"), ".", "cases.txt")
		})
	}
}

// The versions that a release has retained by their number are not deleted for their size.
func TestVersionHistoryOfEarlierRelease(t *testing.T) {
	const commit = "0303431" // the last release that did so
	continueDirectoryAndBackup(t, commit, unpackRelease(t, commit, "history"), ".", "history.txt")
}

// This program continues the Keras jobs of all releases that have stored one.
func TestGraphsOfEarlierReleases(t *testing.T) {
	if !tensorflow.Built {
		t.Skip("it needs the engine tensorflow; run make test-tensorflow")
	}
	for _, commit := range releasesWith("graph.txt") {
		t.Run(commit, func(t *testing.T) {
			continueDirectoryAndBackup(t, commit, unpackRelease(t, commit, "data"), "graph", "graph.txt")
		})
	}
}

// continueDirectoryAndBackup follows a transcript on the data directory in a folder of the unpacked files, and on the
// restored backup if the folder has one.
func continueDirectoryAndBackup(t *testing.T, commit, files, folder, transcript string) {
	replayer := func(t *testing.T, dataDir string) *transcriptReplayer {
		return &transcriptReplayer{t: t, commit: commit, unpacked: files, dataDir: filepath.Join(files, folder, dataDir)}
	}
	t.Run("directory", func(t *testing.T) { continueRelease(t, replayer(t, "ref"), transcript) })
	if backup := filepath.Join(files, folder, "backup"); fileExists(backup) {
		t.Run("backup", func(t *testing.T) {
			r := replayer(t, "restored")
			r.mustRun("restore", backup, "--data-dir", r.dataDir)
			continueRelease(t, r, transcript)
		})
	}
}

// continueRelease runs a node on a release's data. Afterwards, every checksum must match.
func continueRelease(t *testing.T, r *transcriptReplayer, transcript string) {
	r.startNode()
	r.replay(transcript)
	r.stopNode()
	r.mustRun("inspect", r.dataDir, "--verify")
}

// openReleaseArchive returns one of a release's tar files, uncompressed. The large archives are compressed with xz,
// and belong to the slow tier.
func openReleaseArchive(t *testing.T, commit, name string) (io.Reader, error) {
	if large := releaseFile(commit, name+".tar.xz"); fileExists(large) {
		testrun.SkipUnlessSlow(t, "it resumes many jobs twice, and needs xz")
		plain, err := exec.Command("xz", "-dc", large).Output()
		return bytes.NewReader(plain), err
	}
	packed, err := os.ReadFile(releaseFile(commit, name+".tar.gz"))
	if err != nil {
		return nil, err
	}
	return gzip.NewReader(bytes.NewReader(packed))
}

// unpackRelease returns a temporary directory with the contents of one of a release's archives.
func unpackRelease(t *testing.T, commit, archiveName string) string {
	t.Helper()
	archive, err := openReleaseArchive(t, commit, archiveName)
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return root
		}
		if err != nil {
			t.Fatal(err)
		}
		name := filepath.Join(root, filepath.FromSlash(h.Name))
		switch {
		case !filepath.IsLocal(h.Name):
			err = errors.New("it lies outside the archive's folder")
		case h.Typeflag == tar.TypeDir:
			err = os.MkdirAll(name, 0o755)
		case h.Typeflag == tar.TypeReg:
			var content []byte
			if content, err = io.ReadAll(r); err == nil {
				err = os.WriteFile(name, content, 0o644)
			}
		default:
			err = errors.New("it is neither a file nor a folder")
		}
		if err != nil {
			t.Fatalf("%s: %v", h.Name, err)
		}
	}
}

// releaseProgram returns the path of the tidemill program of a commit. If TIDEMILL_TEST_RELEASES is set, the path is
// its value followed by the commit. Otherwise the program is built from the git history.
func releaseProgram(t *testing.T, commit string) string {
	if prefix := os.Getenv("TIDEMILL_TEST_RELEASES"); prefix != "" {
		return prefix + commit
	}
	dir := t.TempDir()
	archive, program := filepath.Join(dir, "source.tar"), filepath.Join(dir, "tidemill-"+commit)
	if out, err := exec.Command("git", "-C", "../..", "archive", "-o", archive, commit).CombinedOutput(); err != nil {
		t.Skipf("the git history does not have commit %s; fetch it, or set TIDEMILL_TEST_RELEASES: %v: %s", commit, err, out)
	}
	for _, args := range [][]string{{"tar", "-xf", archive}, {"go", "build", "-o", program, "./cmd/tidemill"}} {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	return program
}
