package scan

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/model/incident"
)

func burstsOf(c *Scanner) []incident.Incident {
	return slices.DeleteFunc(c.Summary.log.Newest(), func(in incident.Incident) bool { return !in.Burst })
}

func TestBurstIsOneIncident(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		at, n                  int
		by, user, address, key string
	}{
		"among the first rows":   {20, 150, byUser, "u3", "outside", `user "u3"`},
		"early, without a key":   {20, 150, withAll, "u3", "outside", `address "outside"`},
		"short":                  {400, 30, byUser, "u3", "outside", `user "u3"`},
		"lasting":                {1000, 6000, byUser, "u3", "outside", `user "u3"`},
		"lasting, without a key": {1000, 6000, withAll, "u3", "outside", `address "outside"`},
		"over many users":        {900, 200, withAll, "", "outside", `address "outside"`},
		"from many addresses":    {900, 200, withAll, "u3", "", `user "u3"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := withAttack(ordinary(rand.New(rand.NewPCG(2, 2)), 1500, 20*time.Minute), c.at, c.n, time.Second, c.user, c.address)
			scores, scanner := scanLog(t, job(c.by, ""), log, large)
			found, others := alerts(log, scores)
			if len(found) == 0 || found[0] > 25 || float64(len(found)) > 3+math.Log2(float64(c.n)) || others > 10 || len(burstsOf(scanner)) != 1 {
				t.Fatalf("the alerts are at %v, and there are %d others and %d bursts", found, others, len(burstsOf(scanner)))
			}
			in := scanner.Summary.Incidents()[0]
			if in.Key != c.key || math.Abs(float64(in.Rows-int64(c.n))) > 3 || in.Start.Sub(start.Add(log[c.at].at)).Abs() > time.Minute {
				t.Errorf("the first incident is %+v", in)
			}
			if in.ID != scores[in.LastRow-1].Incident.ID || in.UsualRows == 0 || !strings.Contains(in.Messages[0].Text, "failed") || !strings.Contains(in.Lines[0], "size=50") {
				t.Errorf("the incident is described as %+v", in)
			}
		})
	}
}

// Twelve equal attacks, about two a day, are twelve incidents with their own rows. One key attacks twice.
func TestEarlierBurstsHideNoLaterOnes(t *testing.T) {
	t.Parallel()
	log := ordinary(rand.New(rand.NewPCG(3, 3)), 1500, 20*time.Minute)
	for i := 0; i < len(log); i += 5 {
		log[i].user = fmt.Sprint("guest", i)
	}
	for k := 12; k > 0; k-- {
		log = withAttack(log, 800+35*k, 40, time.Second, fmt.Sprint("stranger", k%11), "outside")
	}
	_, c := scanLog(t, job(byUser, ""), log, large)
	all := burstsOf(c)
	if len(all) != 12 || slices.ContainsFunc(all, func(in incident.Incident) bool { return in.Rows != 40 || in.End.Sub(in.Start) != 39*time.Second }) {
		t.Errorf("%d incidents: %+v", len(all), all)
	}
}

// The addresses are finer than the result, and each of them is in a burst too.
func TestOutageIsNamedAfterItsSharedValue(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(7, 7))
	log := ordinary(rng, 3000, time.Minute)
	from := log[2500].at
	for range 900 {
		e := log[rng.IntN(2500)]
		e.at, e.result, e.planted = from+time.Duration(rng.Int64N(int64(10*time.Minute))), "timeout", true
		log = append(log, e)
	}
	slices.SortStableFunc(log, func(a, b event) int { return int(a.at - b.at) })
	for _, by := range []string{byUser, withAll} {
		scores, c := scanLog(t, job(by, ""), log, large)
		found, _ := alerts(log, scores)
		all := burstsOf(c)
		if len(found) > 13 || len(all) != 1 || all[0].Key != `result "timeout"` || all[0].Rows < 890 || strings.Contains(all[0].Why, "for result") {
			t.Errorf("%q: %d alerts, and the bursts %+v", by, len(found), all)
		}
		if parts, _ := scanLog(t, job(by, ""), log, func() int { return 1 + rng.IntN(100) }); !slices.Equal(parts, scores) {
			t.Errorf("%q: other batches give other scores", by)
		}
	}
}

func TestBurstThresholdFollowsTheBudget(t *testing.T) {
	t.Parallel()
	log := withAttack(ordinary(rand.New(rand.NewPCG(3, 3)), 900, 20*time.Minute), 800, 100, time.Second, "u3", "a3-0")
	for i := range log {
		log[i].result = "accepted"
	}
	earlier := -1
	for _, budget := range []string{"100", "10000", "1000000"} {
		scores, _ := scanLog(t, job(byUser+", alerts: 1 in "+budget, ""), log, large)
		found, _ := alerts(log, scores)
		if len(found) == 0 || found[0] <= earlier {
			t.Fatalf("at 1 in %s the alerts are at %v, and with a larger budget the first is at %d", budget, found, earlier)
		}
		earlier = found[0]
	}
}

// A key with half of all rows is far busier than its peers, but steadily so.
func TestBusyKeyIsInNoBurst(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(4, 4))
	log := ordinary(rng, 5000, time.Second)
	for i := range log {
		log[i].user = fmt.Sprint("u", rng.IntN(2)*rng.IntN(500))
	}
	for _, by := range []string{byUser, withAll} {
		if _, c := scanLog(t, job(by, ""), log, large); len(burstsOf(c)) > 0 {
			t.Errorf("%q: %+v", by, burstsOf(c))
		}
	}
}

// On a fast stream no key has a quiet hour. Its incidents must end all the same, or its alerts would get ever rarer.
func TestIncidentsOfBusyKeysEnd(t *testing.T) {
	t.Parallel()
	log := ordinary(rand.New(rand.NewPCG(5, 5)), 20_000, 10*time.Millisecond)
	for i := range log {
		log[i].result = "accepted" // the rows of one rare value would rightly form an incident
	}
	for _, by := range []string{byUser + ",", withAll} {
		scores, _ := scanLog(t, job(by+"alerts: 1 in 100", ""), log, large)
		unusual := 0
		for _, s := range scores {
			if s.Tail <= 0.01 {
				unusual++
			}
		}
		if _, n := alerts(log, scores); 10*n < 9*unusual {
			t.Errorf("%q: %d alerts for %d unusual rows", by, n, unusual)
		}
	}
}

func TestMetricsAlertOnJumpsButNotOnDrift(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(6, 6))
	log := ordinary(rng, 4000, 5*time.Minute)
	for i := range log {
		log[i].size = 50 + float64(i)/100 + rng.NormFloat64()
		if i >= 3000 {
			log[i].size += 40
			log[i].planted = true
		}
	}
	scores, _ := scanLog(t, "model: m\nstream: {topic: t}\ntime: {column: ts}\nanomalies: true\nfeatures: [{column: size, steps: [50, 3, 1]}]", log, large)
	found, others := alerts(log, scores)
	if len(found) == 0 || found[0] != 0 || len(found) > 6 || others > 3 || !strings.Contains(scores[3000].Why, "high") {
		t.Errorf("the alerts are at %v after the jump, and %d before it", found, others)
	}
}
