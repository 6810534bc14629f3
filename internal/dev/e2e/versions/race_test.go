//go:build race

package versions

const raceDetector = true
