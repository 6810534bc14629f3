package bench

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tidemill/tidemill/internal/dev/attacklog"
)

// AttackDetection holds the results of one detector on one kind of attack.
type AttackDetection struct {
	// Detection compares the rows of these attacks with the ordinary rows.
	Detection
	// Found is the number of attacks with at least one alert. A peer's alerts are its highest scores, as many as Tidemill has alerts.
	Found int `json:"found"`
	// FalseAlerts is the number of alerts on ordinary rows, in the whole log.
	FalseAlerts int `json:"false_alerts"`
	// FoundAtEqualFalseAlerts replaces Found's limit on a peer's alerts with a limit on its false alerts, which is Tidemill's number.
	// A peer may then alert on every row of a long attack and still find the next.
	FoundAtEqualFalseAlerts int `json:"found_at_equal_false_alerts"`
}

// AttackResult holds the results of all detectors on the attacks of one kind in one log.
type AttackResult struct {
	Kind      string   `json:"kind"`
	Incidents int      `json:"incidents"` // number of attacks
	CountKey  []string `json:"count_key"` // best key of the peer CountPerKey for this kind
	AttackDetection
	Peers map[string]AttackDetection `json:"peers"`
}

// measureAttacks returns a result for each kind of attack in the log, sorted by kind. Each detector has a score for each row, and
// alerts lists the indices of the rows on which Tidemill alerted. The peer CountPerKey is added, with its best key for each kind.
func measureAttacks(log attacklog.Log, scores []float64, alerts []int, peerScores map[string][]float64) ([]AttackResult, error) {
	rows := log.Rows
	incidents := map[string]map[int]bool{}
	for _, row := range rows {
		if row.Kind == "" {
			continue
		}
		if incidents[row.Kind] == nil {
			incidents[row.Kind] = map[int]bool{}
		}
		incidents[row.Kind][row.Incident] = true
	}

	var results []AttackResult
	for kind, numbers := range incidents {
		own, err := measureKind(rows, kind, scores, alerts)
		if err != nil {
			return nil, err
		}
		own.FoundAtEqualFalseAlerts = own.Found
		result := AttackResult{Kind: kind, Incidents: len(numbers), AttackDetection: own, Peers: map[string]AttackDetection{}}
		peers := map[string][]float64{}
		maps.Copy(peers, peerScores)
		result.CountKey, peers[CountPerKey], _, err = bestCountPerKey(log, kind)
		if err != nil {
			return nil, err
		}
		for name, scores := range peers {
			ranked := rankRows(scores)
			peer, err := measureKind(rows, kind, scores, ranked[:len(alerts)])
			if err != nil {
				return nil, err
			}
			peer.FoundAtEqualFalseAlerts, _ = countAlerts(rows, kind, limitFalseAlerts(rows, ranked, own.FalseAlerts))
			result.Peers[name] = peer
		}
		results = append(results, result)
	}
	slices.SortFunc(results, func(a, b AttackResult) int { return cmp.Compare(a.Kind, b.Kind) })
	return results, nil
}

// measureKind measures one detector on one kind of attack.
func measureKind(rows []attacklog.Row, kind string, scores []float64, alerts []int) (d AttackDetection, err error) {
	d.Found, d.FalseAlerts = countAlerts(rows, kind, alerts)
	d.Detection, err = measureKindRanking(rows, kind, scores)
	return d, err
}

// measureKindRanking compares the scores of one kind of attack, or of all kinds if kind is empty, with the scores of the ordinary rows.
func measureKindRanking(rows []attacklog.Row, kind string, scores []float64) (Detection, error) {
	var labels, kept []float64
	for i, row := range rows {
		if kind == "" || row.Kind == "" || row.Kind == kind {
			labels = append(labels, float64(row.Label()))
			kept = append(kept, scores[i])
		}
	}
	return measureRanking(labels, kept)
}

// countAlerts returns the number of attacks of a kind that have an alert, and the number of alerts on ordinary rows.
func countAlerts(rows []attacklog.Row, kind string, alerts []int) (found, falseAlerts int) {
	incidents := map[int]bool{}
	for _, i := range alerts {
		switch rows[i].Kind {
		case "":
			falseAlerts++
		case kind:
			incidents[rows[i].Incident] = true
		}
	}
	return len(incidents), falseAlerts
}

// rankRows returns the indices of the rows by falling score. Of rows with equal scores, the earlier comes first.
func rankRows(scores []float64) []int {
	ranked := make([]int, len(scores))
	for i := range ranked {
		ranked[i] = i
	}
	slices.SortStableFunc(ranked, func(a, b int) int { return cmp.Compare(scores[b], scores[a]) })
	return ranked
}

// limitFalseAlerts returns the longest prefix of ranked that has at most limit ordinary rows.
func limitFalseAlerts(rows []attacklog.Row, ranked []int, limit int) []int {
	for n, i := range ranked {
		if rows[i].Kind != "" {
			continue
		}
		if limit == 0 {
			return ranked[:n]
		}
		limit--
	}
	return ranked
}
