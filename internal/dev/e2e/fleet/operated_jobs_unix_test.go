//go:build unix

package fleet

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file has the jobs and the rows of TestAllTasksAsOperated.

const (
	operatedUsers = 10
	ordersPerDay  = 20
	// loginsPerDay gives the second stream enough rows for a checkpoint by the end of historyDays.
	loginsPerDay = 3600
	historyDays  = 60
	// failedLoginsPerDay is the number of failed logins of each user.
	failedLoginsPerDay = loginsPerDay / operatedUsers / 10
)

// operatedInputs selects a window, a column of a table and an aggregate of a second stream from operatedTables.
const (
	operatedInputs = `o.amount, u.tier,
  COUNT(*) OVER (PARTITION BY o."user" ORDER BY o.ts RANGE BETWEEN INTERVAL '90' DAY PRECEDING AND CURRENT ROW) AS orders,
  (SELECT COUNT(*) FROM logins l WHERE l."user" = o."user" AND l.ts BETWEEN o.ts - INTERVAL '30' DAY AND o.ts AND NOT l.ok) AS failed`
	operatedTables = ` FROM orders o ASOF LEFT JOIN users u ON u.name = o."user" AND o.ts >= u.changed`
)

// An operatedJob is the job of one task. Its model has the task's name.
type operatedJob struct {
	options, query string
	rowsPerDay     int
}

// joins reports whether the job has operatedInputs. The other tasks compute their own windows from one topic.
func (j operatedJob) joins() bool { return strings.Contains(j.query, operatedInputs) }

var operatedJobs = map[*task.Task]operatedJob{
	task.Classify:  {"gate.mode = 'off'", operatedInputs + ", o.returned AS label" + operatedTables, ordersPerDay},
	task.Regress:   {"gate.mode = 'off'", operatedInputs + ", o.minutes AS label" + operatedTables, ordersPerDay},
	task.Anomalies: {"anomalies.by = '[user]'", `o.ts, o."user", ` + operatedInputs + operatedTables, ordersPerDay},
	task.Recommend: {"gate.mode = 'off', recommend.column = 'item', recommend.by = '[user]'", `ts, "user", item FROM orders`, ordersPerDay},
	task.Forecast: {
		"gate.mode = 'off', label.delay = '7d', time.column = 'ts', series.by = '[user]', series.step = '1d', series.missing = 'zero'",
		`"user", amount AS label FROM sales`, operatedUsers,
	},
}

// operatedTopics lists tables before the events that join them.
var operatedTopics = []string{"users", "logins", "orders", "sales"}

// operatedTime returns the time at which a number of seconds of a day have passed.
func operatedTime(day, seconds int) string {
	return time.Date(2025, 1, 1+day, 0, 0, seconds, 0, time.UTC).Format(time.RFC3339)
}

func tierOn(day, user int) string { return []string{"basic", "silver", "gold"}[(day+user)%3] }

// operatedCSV returns the rows of a topic for the days from first up to, but not including, end.
func operatedCSV(topic string, first, end int) string {
	var out strings.Builder
	out.WriteString(map[string]string{
		"users": "changed,name,tier\n", "logins": "ts,user,ok\n", "orders": "ts,user,item,amount,returned,minutes\n", "sales": "ts,user,amount\n",
	}[topic])
	perDay := map[string]int{"users": operatedUsers, "logins": loginsPerDay, "orders": ordersPerDay, "sales": operatedUsers}[topic]
	for day := first; day < end; day++ {
		r := rand.New(rand.NewPCG(1, uint64(day)))
		for i := range perDay {
			user, amount := i%operatedUsers, 1+r.IntN(99)
			switch topic {
			case "users":
				fmt.Fprintf(&out, "%s,u%d,%s\n", operatedTime(day, 1), user, tierOn(day, user))
			case "logins":
				fmt.Fprintf(&out, "%s,u%d,%t\n", operatedTime(day, 1+i), user, i/operatedUsers%10 != 0)
			case "orders":
				returned := r.IntN(160) < amount+30*((day+user)%3)
				fmt.Fprintf(&out, "%s,u%d,i%d,%d.5,%t,%d.5\n", operatedTime(day, 7200+60*i), user, (day+3*user+r.IntN(2))%30, amount, returned, amount+r.IntN(20))
			case "sales":
				if day == 0 || user < 2 || amount > 20 {
					fmt.Fprintf(&out, "%s,u%d,%d.5\n", operatedTime(day, 0), user, amount)
				}
			}
		}
	}
	return out.String()
}
