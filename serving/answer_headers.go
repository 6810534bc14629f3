package serving

import "strconv"

// The headers that describe an answer. The responses of TensorFlow Serving's protocols have no other place for them.
const (
	VersionHeader    = "Tidemill-Version"        // Answer.Version
	StaleHeader      = "Tidemill-Stale"          // "true" if Answer.Stale is set
	BeyondDataHeader = "Tidemill-Beyond-Data-Ms" // Answer.BeyondData, if that is set
)

// SetHeaders calls set with each header of the answer.
func (a *Answer) SetHeaders(set func(name, value string)) {
	set(VersionHeader, strconv.FormatInt(a.Version, 10))
	if a.Stale {
		set(StaleHeader, "true")
	}
	if a.BeyondData > 0 {
		set(BeyondDataHeader, strconv.FormatInt(a.BeyondData.Milliseconds(), 10))
	}
}
