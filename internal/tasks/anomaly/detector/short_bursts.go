package detector

import "github.com/tidemill/tidemill/internal/compute/kernel"

// A busy key sends as many rows in ten minutes as a short attack does in all. In format 4, each substream's rate is therefore
// also measured over shortMillis, and compared with its usual peak on that time scale.

// shortMillis is the time constant of the count of recent rows in a shortRate.
const shortMillis = 30 * 1000

// shortRate is a substream's rate over shortMillis.
type shortRate struct {
	rate
	// passedPeakLogRate is halfDayPeakLogRate as of the last row that was far below it. It thus excludes a peak that is still building up.
	passedPeakLogRate float64
}

// count adds a row whose event time is gap milliseconds after that of the substream's newest row. A late row has a negative gap. It counts
// only as much as would be left of it by now, so rows that arrive together after a delay are no burst.
func (r *shortRate) count(gap int64) {
	fade := kernel.Exp(-min(float64(max(gap, -gap))/shortMillis, 100))
	if gap < 0 && -gap <= recentMillis {
		r.recentRowCount += fade
		return
	}
	r.recentRowCount = 1 + float64(r.recentRowCount*fade)
}

// compareWithUsualShortPeak raises the substream's burstSurprise if its short rate is a larger burst. A peak that the substream has
// already passed counts as usual. Otherwise a key that writes its rows in batches would be in a burst with each batch of its first days.
func (s *substreamOfRow) compareWithUsualShortPeak(peers *newSubstreamPeakRates, all *activity) {
	usual := s.usualPeakLogRate(&s.short.rate, peers, s.earlierShare(all)*all.short.recentRowCount)
	rise := logRateOfCount(s.short.recentRowCount) - max(usual, s.short.passedPeakLogRate) - ordinaryLogRateRise
	s.inShortBurst = rise > 0
	s.burstSurprise = max(s.burstSurprise, float64(burstSlope*rise))
}

// raiseShortPeak updates the peaks of the short rate with the row that has just been counted. The rows of a short burst do not raise the
// mean peak of new substreams (peers), or a few attacks would hide the next ones.
func (s *substreamOfRow) raiseShortPeak(peers *newSubstreamPeakRates) {
	r := &s.short
	logRate := logRateOfCount(r.recentRowCount)
	if logRate < r.halfDayPeakLogRate-ordinaryLogRateRise {
		r.passedPeakLogRate = r.halfDayPeakLogRate
	}
	if s.inShortBurst {
		r.halfDayPeakLogRate = max(r.halfDayPeakLogRate, logRate)
		return
	}
	s.raisePeak(&r.rate, logRate, peers)
}
