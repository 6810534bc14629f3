//go:build !race

package versions

const raceDetector = false
