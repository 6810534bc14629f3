//go:build unix

package fleet

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/node/page"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/internal/system/process"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/jobs"
)

// This part of TestAllTasksAsOperated checks that all readers of Kafka, and the readers of their output, report an outage.

const (
	kafkaDays = 40
	// outageReportedWithin is the time within which the documentation promises problems and marks.
	outageReportedWithin = 15 * time.Second
)

// kafkaReaders holds the jobs and pipes that depend on Kafka.
type kafkaReaders struct {
	*operatedCluster
	broker   *brokertest.FaultyCluster
	problems map[string]string // the kind of problem that each job or pipe must have during an outage
	models   []string          // the models whose answers must then be marked
}

func (c *operatedCluster) checkOutageOfKafka() {
	k := &kafkaReaders{operatedCluster: c, broker: brokertest.StartFaultyCluster(c.t, operatedTopics...), problems: map[string]string{}}
	for _, topic := range operatedTopics {
		k.broker.Put(topic, operatedJSON(topic)...)
	}
	k.submitAll()
	c.eventually(func() error { return k.check(false) })
	for _, fault := range []brokertest.Fault{brokertest.Frozen, brokertest.Killed} {
		k.broker.Set(fault)
		retry.Sleep(c.t.Context(), outageReportedWithin)
		c.must(k.check(true))
		k.broker.Set(brokertest.Healthy)
		c.eventually(func() error { return k.check(false) })
	}
	for _, name := range slices.Sorted(maps.Keys(k.problems)) {
		c.command("job", name, "cancel")
	}
}

// operatedJSON returns the first rows of a topic as JSON records. Of the logins it returns only a few.
func operatedJSON(topic string) (records []string) {
	days := kafkaDays
	if topic == "logins" {
		days = 1
	}
	lines := strings.Fields(operatedCSV(topic, 0, days))
	for _, line := range lines[1:] {
		var fields []string
		for i, value := range strings.Split(line, ",") {
			if !json.Valid([]byte(value)) {
				value = `"` + value + `"`
			}
			fields = append(fields, fmt.Sprintf("%q:%s", strings.Split(lines[0], ",")[i], value))
		}
		records = append(records, "{"+strings.Join(fields, ",")+"}")
	}
	return records
}

// submitAll starts a job of each task on Kafka, and jobs that get only a table, or their events, from there.
func (k *kafkaReaders) submitAll() {
	kafka := fmt.Sprintf(`stream.kafka = '{brokers: [%q], format: json}'`, k.broker.Addr)
	submit := func(name, kind, form string, args ...any) {
		k.command("submit", writeText(k.t, "job.sql", fmt.Sprintf(form, args...)))
		k.problems[name] = kind
	}
	model := func(name, kind, options, query string) {
		submit(name, kind, "CREATE MODEL %s WITH (%s, shards = 1, train.snapshot.every = '1s') AS SELECT %s", name, options, query)
		k.models = append(k.models, name)
	}
	submit("k_logins", jobs.ProblemTopic, "INSERT INTO k_logins WITH (%s) SELECT * FROM logins", kafka)
	for t, job := range operatedJobs {
		name, kind := "k_"+t.Name, jobs.ProblemPipe
		switch {
		case job.joins():
			k.problems[name+".rows"] = jobs.ProblemTopic
		case t != task.Forecast:
			kind = jobs.ProblemTopic
		}
		model(name, kind, kafka+", "+job.options, strings.Replace(job.query, "FROM logins", "FROM k_logins", 1))
	}
	forecast, err := k.job("k_" + task.Forecast.Name)
	k.must(err)
	k.problems[forecast.Topic] = jobs.ProblemTopic // the pipe for the rows of 0

	const window = `COUNT(*) OVER (PARTITION BY "user" ORDER BY ts RANGE BETWEEN INTERVAL '9' DAY PRECEDING AND CURRENT ROW) AS n`
	const gate = "gate.mode = 'off'"
	submit("k_users", jobs.ProblemTopic, "INSERT INTO k_users WITH (%s) SELECT name, tier, changed, false AS __deleted FROM users", kafka)
	model("k_table", jobs.ProblemPipe, gate, `o.amount, u.tier, o.returned AS label FROM orders o ASOF LEFT JOIN k_users u ON u.name = o."user" AND o.ts >= u.changed`)
	k.problems["k_table.rows"] = jobs.ProblemPipe

	submit("k_orders", jobs.ProblemTopic, "INSERT INTO k_orders WITH (%s) SELECT * FROM orders", kafka)
	submit("k_large", jobs.ProblemPipe, "INSERT INTO k_large SELECT * FROM k_orders WHERE amount > 5")
	k.trained("k_large", kafkaDays*ordersPerDay)
	model("k_chain", jobs.ProblemPipe, gate, "amount, returned AS label, "+window+" FROM k_large")
}

// check returns an error unless all readers report an outage, or none does. The jobs that do not depend on Kafka must never report one.
func (k *kafkaReaders) check(outage bool) error {
	var errs []error
	admin, trainer := k.httpsClient(rpc.RoleAdmin), "https://"+k.nodes["trainer"].Info().HTTP
	defer admin.CloseIdleConnections()
	metrics, err := process.ScrapeWithClient(k.t.Context(), admin, trainer+"/metrics")
	k.must(err)
	resp, err := admin.Get(trainer + "/page/state")
	k.must(err)
	defer resp.Body.Close()
	var state page.State
	k.must(json.NewDecoder(resp.Body).Decode(&state))
	replicaMetrics, _, err := k.askReplica("/metrics", "")
	k.must(err)
	for _, name := range k.models {
		_, stale, err := k.askReplica("/v1/models/"+name+":predict", `{"instances":[{"ts":"`+operatedTime(kafkaDays, 0)+`","user":"u1","amount":5}]}`)
		inMetrics := strings.Contains(replicaMetrics, `tidemill_serving_missing_rows{model="`+name+`"} 1`)
		if err != nil || stale != outage || inMetrics != outage {
			errs = append(errs, fmt.Errorf("outage %t: the answer of model %s has the mark stale %t, and the metric %t: %v", outage, name, stale, inMetrics, err))
		}
	}
	list, err := k.bin.Run(k.t.Context(), k.asAdmin("jobs", "--json")...)
	k.must(err)
	doctor, _ := k.bin.Run(k.t.Context(), k.asAdmin("doctor", "--json")...) // doctor may exit with 1
	for line := range strings.Lines(string(list)) {
		var st jobs.Status
		k.must(json.Unmarshal([]byte(line), &st))
		kind, depends := k.problems[st.Job]
		reportsOutage := func(p jobs.Problem) bool {
			return slices.Contains([]string{jobs.ProblemTopic, jobs.ProblemPipe, jobs.ProblemRetries, jobs.ProblemMissingRows}, p.Kind)
		}
		inMetrics := metrics.Sum("tidemill_job_problem", `job="`+st.Job+`"`, `kind="`+kind+`"`) > 0
		at := slices.IndexFunc(st.Problems, func(p jobs.Problem) bool { return p.Kind == kind })
		inDoctor := strings.Contains(string(doctor), `"job `+st.Job+`"`)
		onPage := at >= 0 && slices.ContainsFunc(state.Wrong, func(p page.Problem) bool { return p.Model == st.Job && p.Title == st.Problems[at].Title })
		switch {
		case outage && depends && (at < 0 || !inMetrics || !inDoctor || !onPage):
			const form = "job %s must have the problem %s, and has %v; metrics %t, doctor %t, page %t"
			errs = append(errs, fmt.Errorf(form, st.Job, kind, st.Problems, inMetrics, inDoctor, onPage))
		case !(outage && depends) && slices.ContainsFunc(st.Problems, reportsOutage):
			errs = append(errs, fmt.Errorf("outage %t: job %s has the problems %v", outage, st.Job, st.Problems))
		}
	}
	return errors.Join(errs...)
}
