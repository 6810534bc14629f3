package main

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/testrun"
)

// takeovers returns the payments of some days from March 3, 2025 on, as CSV. An account is taken over at most once, for two days.
func takeovers(firstDay, endDay int) string {
	const aDay, accounts = 2800, 1500
	var b strings.Builder
	b.WriteString("time,account,shop,amount,fraud\n")
	for i := firstDay * aDay; i < endDay*aDay; i++ {
		random := rand.New(rand.NewPCG(7, uint64(i)))
		account := random.IntN(accounts)
		own := rand.New(rand.NewPCG(8, uint64(account)))
		amount, since, fraud := math.Exp(3.4+0.9*own.NormFloat64()+0.4*random.NormFloat64()), float64(i)/aDay-100*own.Float64(), 0
		if since >= 0 && since < 2 && random.IntN(10) < 8 {
			amount, fraud = 3*amount, 1
		}
		at := time.Date(2025, 3, 3, 0, 0, 86400*i/aDay, 0, time.UTC)
		fmt.Fprintf(&b, "%s,a%d,s%d,%.2f,%d\n", at.Format(time.RFC3339), account, random.IntN(400), amount, fraud)
	}
	return b.String()
}

// A model that has seen only March answers for April as well as its served loss says, whether the month is a part of a time or a number.
func TestServedLossHoldsInANewMonth(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains on four weeks of payments")
	cluster := startTaskCluster(t, t.TempDir())
	cluster.mustRun(t, "produce", "payments", tempTextFile(t, "march.csv", takeovers(0, 28)))
	april := tempTextFile(t, "april.csv", takeovers(35, 42))
	cluster.submit(t, "job.yaml", `model: file
stream: {topic: payments}
label: {column: fraud, delay: 7d}
time: {column: time}
features:
  - {name: time.hour, column: time, part: hour}
  - {name: time.weekday, column: time, part: weekday}
  - {name: time.week, column: time, part: week}
  - {name: time.month, column: time, part: month}
  - {column: account, hash: {}}
  - {column: shop, hash: {}}
  - {column: amount}
architecture: {kind: auto}
`)
	cluster.submit(t, "job.sql", "CREATE MODEL statement WITH (label.delay = '7d', time.column = 'time') AS "+
		`SELECT EXTRACT(MONTH FROM "time") AS month, account, shop, amount, fraud AS label FROM payments`)
	for _, model := range []string{"file", "statement"} {
		reported := jsonNumber(jsonMember(cluster.awaitJob(t, model), "served.loss"))
		result := cluster.results(t, "evaluate", model, april)[0]
		loss, rate := jsonNumber(result["log_loss"]), jsonNumber(result["positive_rate"])
		constant := rate*rowLogLoss(rate, 1) + (1-rate)*rowLogLoss(rate, 0)
		t.Logf("%s: the loss is %.4f, the reported loss %.4f, and that of a constant %.4f", model, loss, reported, constant)
		if !(loss <= constant && loss <= 1.25*reported) {
			t.Fail()
		}
	}
}
